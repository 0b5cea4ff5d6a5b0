import ApusAgents
import ApusBase
import ApusClient
import ApusExecutor
import ApusHTTP
import ApusRuntime
import Foundation
import Testing

@testable import ApusTesting

@Suite("Chats that wait", .timeLimit(.minutes(2)))
struct ChatWaitTests {
    private let quota = ModelError(.rateLimited, "daily limit", status: 429, retryAdvice: .after(.hours(1)))

    @Test("An answer that waits for a retry reports the reason and the time")
    func waitIsReported() async throws {
        let model = ScriptedModel(.text("Fine."))
        model.fail(with: quota)
        let node = try await TestNode(model: model)
        let exchange = try await node.ask(Prompt("Go", id: "m"))
        let wait = try #require(exchange.answer.wait)
        let times = try [exchange.createdAt ?? "", wait.until].map { try Date($0, strategy: .iso8601) }
        #expect(wait.code == .rateLimited && wait.message == "daily limit")
        #expect(times[1].timeIntervalSince(times[0]) == 3_600)
        var filter = ActorFilter()
        filter.step = "backoff"
        #expect(try await node.client.support.count(filter) == 1)
        let prompt = try await ChatPage(node).messages()["messages"]?.elements?.first
        #expect(prompt?["metadata"]?["wait"]?["until"]?.string == wait.until)

        var waits: [RawJSON?] = []
        let stream = try await HTTP.stream(ChatPage(node).call("GET", "/stream?message=m"))
        for try await event in stream.events where event.data.contains(#""wait""#) {
            waits.append(RawJSON(parsing: event.data)?["messageMetadata"]?["wait"]?["message"])
            if waits.count == 1 { node.restartableHost.clock.advance(by: .hours(1)) }
        }
        #expect(waits == ["daily limit", nil])
        let answer = try await node.exchange("m").answer
        #expect(answer.status == .completed && answer.wait == nil)
        #expect(try await node.client.support.count(filter) == 0)
    }

    @Test("The input of the deadline's schedule is a request that release 0.4 can decode")
    func deadlineIsCompatible() async throws {
        enum ReleasedRequest: Decodable { case poll(id: String, stops: Bool, failures: Int) }
        let model = ScriptedModel(.call("refund", ["value": 100]))
        let node = try await TestNode(model: model) { $0.chatOptions.timeout = .minutes(10) }
        try await node.ask("Go")
        let page = try await HTTP.send(HTTPCall("GET", "\(node.url)/v2/actors/support/a/schedules"))
        let input = try #require(RawJSON(bytes: page.body)?["schedules"]?.elements?.first?["input"])
        _ = try JSONDecoder().decode(ReleasedRequest.self, from: Data(input.bytes))
    }

    @Test(
        "The timeout ends an answer wherever it waits, also after a restart, and spares the next answer",
        arguments: ["stream", "retry", "approval", "workflow"])
    func timeoutEndsAnswer(place: String) async throws {
        let model = ScriptedModel {
            $0.messages.last?.text == "Go"
                ? .call("refund", ["value": place == "workflow" ? 7 : 100]) : .text("Fine.")
        }
        let effects = Effects()
        let node = try await TestNode(model: model) {
            $0.effects = effects
            $0.chatOptions.timeout = .minutes(10)
            $0.chatOptions.model.silence = .days(1)
        }
        if place == "stream" { model.stall(afterWords: 1) }
        if place == "retry" { model.fail(with: quota) }
        _ = try await node.chat.prompt(Prompt("Go", id: "m"))
        if place == "stream" {
            for try await event in node.chat.follow("m") where event == .stepStart { break }
            node.restartableHost.clock.advance(by: .minutes(11))
        } else {
            try await node.advance(by: .minutes(9))
            if place == "approval" { try await node.chat.steer(.restart(input: nil)) }
            #expect(try await node.exchange("m").answer.status == .running)
            try await node.advance(by: .minutes(2))
        }
        let answer = try await node.exchange("m").answer
        #expect(
            answer.status == .failed && answer.error?.hasPrefix("the answer exceeded its timeout") == true)
        #expect(answer.error?.contains("daily limit") == (place == "retry") && answer.wait == nil)
        #expect(effects.count("unpay") == (place == "workflow" ? 1 : 0))
        #expect(try await node.ask("Next").answer.status == .completed)
        try await node.advance(by: .hours(1))
        #expect(try await node.chat.column("SELECT status FROM answers") == ["failed", "completed"])
    }

    @Test("A message overtakes an answer that asks for approval after the message's connection has closed")
    func messageOvertakesWithoutConnection() async throws {
        let model = ScriptedModel {
            $0.messages.last?.text == "Go" ? .call("refund", ["value": 100]) : .text("Fine.")
        }
        model.fail(with: quota)
        let node = try await TestNode(model: model)
        try await node.ask(Prompt("Go", id: "a"))
        let call = ChatPage(node).call("POST", "", ChatPage.submission("b", "Never mind"))
        for try await _ in try await HTTP.stream(call).body { break }
        node.crash()
        try await node.advance(by: .hours(2))
        #expect(try await node.chat.transcript(nil).map(\.answer.status) == [.stopped, .completed])
    }
}
