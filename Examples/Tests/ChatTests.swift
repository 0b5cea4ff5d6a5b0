import ApusAgents
import ApusClient
import ApusTesting
import Testing

@testable import ApusChatNode

private struct Shop: Registry {
    var chat = Chat(model: DemoModel(wordDelay: .zero))
}

@Test(.crashingAfterEachRecord) func chatRefundsAfterApproval() async throws {
    let model = ScriptedModel(.call("refund", ["order": "7"]), .text("Refunded."))
    let node = try await TestNode(Shop(chat: Chat(model: model)))
    let chat = node.client.chat("a")
    _ = try await chat.prompt("Refund order 7")
    try await node.settle()

    let call = try #require(try await chat.transcript(nil).first?.toolUses.first)
    #expect(call.state == .awaitingApproval)
    try await chat.approve(Approval(id: call.id, approved: true))
    try await node.advance(by: .seconds(2))

    let exchange = try #require(try await chat.transcript(nil).first)
    #expect(exchange.toolUses.map(\.output) == ["Order 7 is refunded."])
    #expect(exchange.answer.text == "Refunded.")
}

@Test func demoModelCallsTheWeatherTool() async throws {
    let node = try await TestNode(Shop())
    let answer = try await node.client.chat("a").request("What is the weather in Rome?", to: \.prompts)
    #expect(answer.text == "Here is the result: 72°F in Rome")
}
