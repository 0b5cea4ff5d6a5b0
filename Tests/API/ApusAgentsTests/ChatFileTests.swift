import ApusAgents
import ApusClient
import ApusHTTP
import ApusTesting
import Testing

@Suite("Files in chats", .timeLimit(.minutes(2)))
struct ChatFileTests {
    @Test("The model receives the files of prompts and results until they are deleted")
    func modelReceivesFiles() async throws {
        let model = ScriptedModel(.call("draw"), .text("Seen."), .text("Fine."))
        let draw = Tool<Support>.turn("draw", "", needsApproval: true) { (turn, _: NoInput) in
            ToolContent("A chart", files: [turn.blobs.store([2])])
        }
        let node = try await TestNode(model: model) { $0.extraTools = [draw] }
        let photo = try await node.chat.blobs.store([1])
        let use = try #require(try await node.ask(Prompt("", files: [photo], id: "m")).toolUses.first)
        try await node.chat.approve(Approval(id: use.id, approved: true))
        let exchange = try await node.exchange("m")
        let chart = try #require(exchange.toolUses.first?.files?.first)
        #expect(exchange.files == [photo] && exchange.toolUses.first?.decidedAt != nil)
        #expect(model.requests.last?.fileContents == [photo.id: [1], chart.id: [2]])

        try await node.chat.blobs.delete(photo)
        #expect(try await node.ask("More").answer.status == .completed)
        #expect(model.requests.last?.fileContents == [chart.id: [2]])
        let error = await #expect(throws: ActorError.self) {
            try await node.client.support("b").prompt(Prompt("Read", files: [chart]))
        }
        #expect(error?.is(.blobNotFound) == true)
    }

    @Test("A data URL from useChat becomes one blob, within the upload limit")
    func dataURLBecomesOneBlob() async throws {
        let model = ScriptedModel { _ in .text("Seen.") }
        let node = try await TestNode(model: model)
        func post(_ id: RawJSON, _ url: RawJSON?, trigger: RawJSON? = nil) async throws -> Int {
            let message: RawJSON = ["id": id, "role": "user", "parts": [["type": "file", "url": url]]]
            return try await HTTP.send(
                ChatPage(node).call("POST", "", ["message": message, "trigger": trigger])
            ).status
        }
        for trigger: RawJSON in ["submit-message", "submit-message", "regenerate-message"] {
            #expect(try await post("a", "data:text/plain;base64,aGk=", trigger: trigger) == 200)
        }
        let stored = try await ChatPage(node).messages()["messages"]?.elements?.first?["parts"]
        #expect(try await post("b", stored?.elements?.first?["url"]) == 200)
        #expect(try await post("c", "data:;base64,\(String(repeating: "A", count: 200))") == 413)
        #expect(try await node.chat.blobs.list().count == 1)
        #expect(model.requests.map { $0.messages.flatMap(\.files).count } == [1, 1, 2])
        #expect(model.requests.last?.fileContents.values.first == Array("hi".utf8))
    }
}
