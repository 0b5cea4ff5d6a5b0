import Apus
import ApusAgents
import ApusClient
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusHTTP
@testable import ApusProviders

@Suite("Tool calls with an unknown outcome", .timeLimit(.minutes(5)))
struct ToolOutcomeTests {
    enum Form: CaseIterable { case step, singleAttempt, workflow, branch }

    private typealias Body = @Sendable (inout Workflow<Support>) async throws -> Void

    private static let lost: HTTPCallError = .brokenOff("closed by the peer")

    private static func status(_ status: Int, body: String = "") -> HTTPStatusError {
        let answer = HTTPAnswer(status: status, body: Array(body.utf8))
        return HTTPStatusError(HTTPCall("POST", "http://bank.example/pay"), answer)
    }

    /// Returns whether the model is warned after attempts that throw `errors`. The last error repeats.
    private func isWarned(_ form: Form, after errors: [any Error]) async throws -> Bool {
        let retry = RetryPolicy(retries: form == .singleAttempt ? 0 : 2, initial: .zero)
        let pay: @Sendable () async throws -> Void = {
            throw errors[min(StepAttempt.current?.number ?? 1, errors.count) - 1]
        }
        let tool: Tool<Support> =
            switch form {
            case .step, .singleAttempt:
                .step("pay", "Pay", retry: retry) { (_: NoInput) -> Void in try await pay() }
            case .workflow:
                .workflow("pay", "Pay") { (scope, _: NoInput) -> Void in
                    try await scope.step("pay", retry: retry) { try await pay() }
                }
            case .branch:
                .workflow("pay", "Pay") { (scope, _: NoInput) -> Void in
                    try await scope.forEach("each", over: [1]) { branch, _ in
                        try await branch.step("pay", retry: retry) { try await pay() }
                    }
                }
            }
        return try await isWarned(by: tool)
    }

    private func isWarned(after body: @escaping Body) async throws -> Bool {
        try await isWarned(by: .workflow("pay", "Pay") { (scope, _: NoInput) in try await body(&scope) })
    }

    private func isWarned(by tool: Tool<Support>) async throws -> Bool {
        let model = ScriptedModel(.call("pay"), .text("Sorry."))
        let node = try await TestNode(model: model) { $0.extraTools = [tool] }
        try await node.ask("Go")
        let result = try #require(model.requests.last?.messages.last?.toolResults.first)
        await node.stop()
        #expect(result.isError)
        return result.content.hasSuffix(". The call may have had an effect.")
    }

    @Test("The model is warned of a lost response, but not of a rejection", arguments: Form.allCases)
    func lostResponseIsReported(form: Form) async throws {
        #expect(try await isWarned(form, after: [Self.lost]))
        #expect(try await isWarned(form, after: [MCPError(String(repeating: "x", count: 5_000))]))
        #expect(try await !isWarned(form, after: [ToolError("declined")]))
        #expect(try await !isWarned(form, after: [Self.status(422, body: "invalid amount")]))
    }

    @Test("A later attempt's error does not hide a lost response")
    func laterErrorKeepsWarning() async throws {
        #expect(try await isWarned(.step, after: [Self.lost, Self.status(429)]))
        #expect(try await isWarned(.step, after: [Self.lost, ToolError("already paid")]))
        #expect(try await isWarned(.workflow, after: [Self.lost, Self.status(503)]))
        #expect(try await isWarned(.branch, after: [Self.lost, Self.status(503)]))
    }

    @Test("The model is warned of a gateway's timeout, whether or not the tool retries")
    func gatewayTimeoutIsReported() async throws {
        #expect(try await isWarned(.step, after: [Self.status(504)]))
        #expect(try await isWarned(.singleAttempt, after: [Self.status(504)]))
        #expect(try await !isWarned(.step, after: [Self.status(404)]))
    }

    enum Work: CaseIterable {
        case nothing, step, turn, branch, longLoop, reversedStep, finalStep, modelCall, toolOfModel

        var staysInEffect: Bool { ![.nothing, .reversedStep, .modelCall].contains(self) }

        func perform(in scope: inout Workflow<Support>) async throws {
            switch self {
            case .nothing: try await scope.sleep("wait", for: .zero)
            case .step: try await scope.step("first") {}
            case .turn: try await scope.turn("first") { $0.state.text = "paid" }
            case .branch:
                try await scope.forEach("each", over: [1]) { branch, _ in try await branch.step("first") {} }
            case .longLoop:
                _ = try await scope.loop("poll", state: 0) { (loop, count) -> LoopStep<Int> in
                    if count == 0 { try await loop.step("first") {} }
                    try await loop.sleep("wait", for: .zero)
                    count += 1
                    return count < 45 ? .again : .done(count)
                }
            case .reversedStep, .finalStep:
                try await scope.reversible("first", input: NoInput(), { _, _ in }, rollback: { _, _ in })
                if self == .finalStep { try await scope.rollbackCheckpoint("final") }
            case .modelCall:
                _ = try await scope.generate(
                    "plan", model: ScriptedModel(.text("A")), messages: [.user("Go")])
            case .toolOfModel:
                let model = ScriptedModel(.call("first"), .text("A"))
                let tool = Tool<Support>.step("first", "") { (_: NoInput) -> Void in }
                _ = try await scope.generate("plan", model: model, messages: [.user("Go")], tools: [tool])
            }
        }
    }

    @Test("A failed workflow tool warns of the work that stays in effect", arguments: Work.allCases)
    func earlierWorkIsReported(work: Work) async throws {
        let afterRejection: Bool = try await isWarned { scope in
            try await work.perform(in: &scope)
            try await scope.step("second", retry: .never) { () -> Void in throw Self.status(402) }
        }
        let afterModelFailure: Bool = try await isWarned { scope in
            try await work.perform(in: &scope)
            let model = ScriptedModel { _ in throw ModelError(.unauthorized, "wrong key") }
            _ = try await scope.generate("check", model: model, messages: [.user("Go")])
        }
        #expect(afterRejection == work.staysInEffect)
        #expect(afterModelFailure == work.staysInEffect)
    }

    @Test("A workflow tool's own error has no warning, because its steps may only have read")
    func ownErrorIsUnchanged() async throws {
        for error in [ToolError("no such order"), ActorError("no_order", "no such order")] as [any Error] {
            let inBody: Bool = try await isWarned { scope in
                try await scope.step("find") {}
                throw error
            }
            let inBranch: Bool = try await isWarned { scope in
                try await scope.step("find") {}
                try await scope.forEach("each", over: [1]) { branch, _ in
                    try await branch.step("check", retry: .never) { () -> Void in throw error }
                }
            }
            #expect(!inBody && !inBranch, "\(error)")
        }
    }

    @Test("An irreversible tool after a sub-agent's reversible tool fails, instead of stalling the chat")
    func misplacedStepFailsCall() async throws {
        let effects = Effects()
        let book = Tool<Support>.workflow("book", "") { (scope, _: NoInput) -> Void in
            try await scope.reversible("book", input: NoInput(), { _, _ in }, rollback: { _, _ in })
        }
        let wire = Tool<Support>.workflow("wire", "") { (scope, _: NoInput) -> Void in
            try await scope.reversible("debit", input: NoInput()) { _, _ in
                effects.perform("debit")
            } rollback: { _, _ in
                effects.perform("credit")
            }
            _ = try await scope.irreversible("transfer", input: NoInput()) { _, _ -> Int in
                effects.perform("transfer")
                return 1
            }
        }
        let helper = ScriptedModel(.call("book"), .call("wire"), .text("Booked."))
        let node = try await TestNode(model: ScriptedModel(.call("help", ["task": "Go"]), .text("Done."))) {
            $0.extraTools = [.agent("help", "", model: helper, tools: [book, wire])]
        }
        #expect(try await node.ask("Go").answer.status == .completed)
        #expect(helper.requests.last?.messages.last?.toolResults.first?.isError == true)
        #expect(["debit", "credit", "transfer"].map(effects.count) == [1, 1, 0])
    }

    @Test("The model is warned if a rollback of the tool is owed", arguments: [false, true])
    func owedRollbackIsReported(isOwed: Bool) async throws {
        let hasWarning: Bool = try await isWarned { scope in
            try await scope.turn("book") { _ in
            } rollback: { _ in
                if isOwed { throw ToolError("too late") }
            }
            throw ToolError("no crew")
        }
        #expect(hasWarning == isOwed)
    }

    @Test("An omitted call leaves a note if its outcome is unknown", arguments: [false, true])
    func omittedCallLeavesNote(isUnknown: Bool) async throws {
        let model = ScriptedModel { request in
            if request.messages.contains(where: { !$0.toolResults.isEmpty }) {
                throw ModelError(.invalidRequest, "filtered", status: 400)
            }
            return request.messages.last?.text == "Pay" ? .call("pay") : .text("Hello.")
        }
        let pay = Tool<Support>.step("pay", "", retry: .never) { (_: NoInput) -> Void in
            throw Self.status(isUnknown ? 504 : 402)
        }
        let node = try await TestNode(model: model) { $0.extraTools = [pay] }
        for text in ["Pay", "Hello"] { try await node.ask(Prompt(text)) }
        let sent: String = try #require(model.requests.last).messages.map(\.text).joined()
        #expect(sent.contains("may have had an effect: pay.") == isUnknown)
    }

    @Test("An operator completes a step tool in doubt with the tool's own result")
    func operatorSuppliesToolResult() async throws {
        let pay = Tool<Support>.step("pay", "") { (_: NoInput) -> Void in
            throw Unretryable("unreadable receipt", isInDoubt: true)
        }
        let results: [(json: String?, output: String)] = [
            (#"{"id":"x"}"#, #"{"id":"x"}"#), (#""paid""#, "paid"), (nil, "Done."),
            (#"{"content":"x","isError":false}"#, "x"),
        ]
        for (json, output) in results {
            let model = ScriptedModel(.call("pay"), .text("Paid."))
            let node = try await TestNode(model: model) { $0.extraTools = [pay] }
            try await node.ask(Prompt("Go", id: "m"))
            try await node.chat.steer(
                .completeStep("tool", json: json.map { Payload($0) }), reason: "checked")
            #expect(try await node.exchange("m").toolUses.map(\.output) == [output])
        }
    }
}
