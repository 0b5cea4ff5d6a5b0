import ApusAgents
import ApusClient
import ApusTesting
import Testing

@testable import ApusHTTP
@testable import ApusProviders

@Suite("Tool calls with an unknown outcome", .timeLimit(.minutes(5)))
struct ToolOutcomeTests {
    enum Form: CaseIterable { case step, singleAttempt, workflow }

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
            }
        let model = ScriptedModel(.call("pay"), .text("Sorry."))
        let node = try await TestNode(model: model) { $0.extraTools = [tool] }
        try await node.ask("Go")
        let result = try #require(model.requests.last?.messages.last?.toolResults.first)
        await node.stop()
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
    }

    @Test("The model is warned of a gateway's timeout, whether or not the tool retries")
    func gatewayTimeoutIsReported() async throws {
        #expect(try await isWarned(.step, after: [Self.status(504)]))
        #expect(try await isWarned(.singleAttempt, after: [Self.status(504)]))
        #expect(try await !isWarned(.step, after: [Self.status(404)]))
    }
}
