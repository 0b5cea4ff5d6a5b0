import ApusAgents
import ApusClient
import ApusHTTP
import ApusTesting
import Testing

@Suite("The routes of useChat", .timeLimit(.minutes(2)))
struct RouteTests {
    @Test("An approval ends the stream, and the response to the approval continues the message")
    func approvalContinuesMessage() async throws {
        let model = ScriptedModel(.text("Wait.") + .call("refund", ["value": 100]), .text("Paid."))
        let node = try await TestNode(model: model)
        let page = ChatPage(node)
        var reader = UIReader()
        try await page.read(page.call("POST", "", ChatPage.submission("m", "Go")), into: &reader)
        #expect(reader.types.suffix(3) == ["tool-approval-request", "finish-step", "finish"])
        #expect(try await page.storedContent("m") == reader.content)
        #expect(try await HTTP.send(page.call("GET", "/chat/stream")).status == 204)

        let decision: RawJSON = ["id": reader.awaitedApproval.map(RawJSON.string), "approved": true]
        let part: RawJSON = ["type": "tool-refund", "state": "approval-responded", "approval": decision]
        let message: RawJSON = ["id": "m-answer", "role": "assistant", "parts": [part]]
        try await page.read(page.call("POST", "", ["messages": [message]]), into: &reader)
        #expect(reader.text == "Wait.Paid.")
        #expect(try await page.storedContent("m") == reader.content)
    }

    @Test("A user can type past an approval, and then edit, regenerate and delete that message")
    func userEditsMessagePastApproval() async throws {
        let model = ScriptedModel {
            $0.messages.last == .user("Go") ? .call("refund", ["value": 100]) : .text("Fine.")
        }
        let node = try await TestNode(model: model)
        let page = ChatPage(node)
        let edit = ChatPage.submission("b", "Edited")
        for body in [
            ChatPage.submission("a", "Go"), ChatPage.submission("b", "Hi"), ChatPage.submission("c", "Bye"),
            edit.merging(["messageId": "b"]), edit.merging(["trigger": "regenerate-message"]),
        ] {
            #expect(try await HTTP.send(page.call("POST", "", body)).text.contains(#""finish""#))
        }
        #expect(
            try await node.chat.transcript(nil).map { "\($0.prompt) \($0.answer.status)" } == [
                "Go stopped", "Edited completed",
            ])
        #expect(model.requests.map(\.messages.count) == [1, 4, 6, 4, 4])
        #expect(try await HTTP.send(page.call("DELETE", "/messages/a")).status == 204)
        try await node.ask("More")
        #expect(model.requests.last?.messages.map(\.text) == ["Edited", "Fine.", "More"])
    }

    @Test("A reload resumes from the start of the answer, and a stop ends every reader")
    func reloadResumesAnswer() async throws {
        let model = ScriptedModel(.text("one two three"))
        model.fail(with: ModelError(.interrupted, "cut"), afterWords: 1)
        model.stall(afterWords: 2)
        let node = try await TestNode(model: model)
        let page = ChatPage(node)
        _ = try await node.chat.prompt(Prompt("Go", id: "m"))
        let pending = try await page.messages()
        #expect(pending["pending"] == ["m-answer"])
        #expect(pending["messages"]?.elements?.count == 1)

        var reader = UIReader()
        try await page.read(page.call("GET", "/chat/stream"), into: &reader) { reader in
            guard reader.types.last == "text-delta", reader.text == "one two" else { return }
            let response = try await HTTP.send(page.call("POST", "/stop"))
            #expect(response.text == #"{"stopped":["m"]}"#)
        }
        #expect(reader.types.contains("reset-step"))
        #expect(reader.types.last == "abort")
        #expect(reader.text == "one two")

        // The streams have expired, so the replay comes from the database.
        try await node.advance(by: .days(1))
        #expect(try await page.follow("m").content == reader.content)
        #expect(try await HTTP.send(page.call("GET", "/chat/stream")).status == 204)
    }

    @Test("A failed answer ends with an error, and the response has the protocol's header")
    func failedAnswerEndsWithError() async throws {
        let node = try await TestNode(model: ScriptedModel())
        let response = try await HTTP.send(ChatPage(node).call("POST", "", ChatPage.submission("m", "Go")))
        #expect(response.header("x-vercel-ai-ui-message-stream") == "v1")
        #expect(
            response.text.contains(#"{"type":"error","errorText":"the model call failed after 1 attempt"#))
        #expect(response.text.hasSuffix("data: [DONE]\n\n"))
    }

    @Test("A reader ends when an operator cancels the run")
    func cancelledRunEndsReader() async throws {
        let model = ScriptedModel(.text("one two"))
        model.stall(afterWords: 1)
        let node = try await TestNode(model: model)
        _ = try await node.chat.prompt(Prompt("Go", id: "m"))
        let reader = try await ChatPage(node).follow("m") { reader in
            if reader.types.last == "text-delta" { try await node.chat.steer(.cancel(rollback: false)) }
        }
        #expect(reader.types.last == "error")
    }

    @Test("Unsupported requests are rejected with their cause")
    func unsupportedRequestsNameCause() async throws {
        let node = try await TestNode(model: ScriptedModel())
        let page = ChatPage(node)
        let file: RawJSON = ["id": "m", "role": "user", "parts": [["type": "file"]]]
        let cases: [(HTTPCall, String)] = [
            (page.call("POST", "", ["messages": []]), "has no message"),
            (page.call("POST", "", ["message": file]), "needs a data URL"),
            (page.call("POST", "", ["trigger": "regenerate-message"]), "has no message"),
            (page.call("GET", "/stream?message=x"), "unknown_message"),
            (page.call("GET", "/messages?limit=many"), "must be an integer"),
            (page.call("GET", "/other"), "no such route"),
        ]
        for (call, cause) in cases {
            let response = try await HTTP.send(call)
            #expect(400..<500 ~= response.status && response.text.contains(cause), "\(response.text)")
        }
    }

    @Test("The stored message replaces streamed output that differs from it")
    func storedMessageReplacesStreamedOutput() async throws {
        struct Inconsistent: ChatModel {
            func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
                try await onDelta(.text("draft"))
                let call = ToolCall(id: "1", name: "weather", arguments: "{\r\n\"city\": \"Rome\"\n}")
                let parts: [MessagePart] = request.messages.count == 1 ? [.toolCall(call)] : [.text("final")]
                return ModelResponse(
                    message: ChatMessage(role: .assistant, parts: parts), finishReason: .stop)
            }
        }
        let node = try await TestNode(model: Inconsistent())
        let page = ChatPage(node)
        var reader = UIReader()
        try await page.read(page.call("POST", "", ChatPage.submission("m", "Go")), into: &reader)
        #expect(reader.text == "final")
        #expect(try await page.storedContent("m") == reader.content)
    }
}
