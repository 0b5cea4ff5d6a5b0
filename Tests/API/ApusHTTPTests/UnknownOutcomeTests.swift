import Apus
import ApusClient
import ApusHTTP
import ApusProtocol
import ApusStubServer
import ApusTesting
import ApusWorkflowCore
import Synchronization
import Testing

private struct Receipt: Codable, Sendable { var id: String }
private struct BankError: Error {}

/// Pays in one step, whose body and form the test supplies.
private struct Transfer: DurableActor {
    typealias Body = @Sendable (_ url: String) async throws -> Void

    var url: String = ""
    var isReversible: Bool = false
    var isIrreversible: Bool = false
    var failsAfter: Duration?
    var body: Body = { _ in }
    var rollback: Body = { _ in }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let retry = RetryPolicy(retries: nil, initial: .hours(1), factor: 1, cap: .hours(1))
        if isIrreversible {
            try await workflow.irreversible("pay", input: url, retry: retry) { [body] url, _ in
                try await body(url)
            } lookUp: { url, _ in
                try await HTTP.post(url + "/search").status == 200
            }
            return
        }
        guard isReversible else {
            try await workflow.step("pay", retry: retry) { [url, body] in try await body(url) }
            return
        }
        do {
            try await workflow.reversible("pay", input: url, retry: retry) { [body] url, _ in
                try await body(url)
            } rollback: { [rollback] url, _ in
                try await rollback(url)
            }
        } catch is StepFailure where failsAfter != nil {
            return
        }
        guard let failsAfter else { return }
        try await workflow.sleep("hold", for: failsAfter)
        throw BankError()
    }
}

private struct Transfers: Registry { var transfer = Transfer() }

/// Responds to each request with the next status of a script, and then repeats the last status.
private final class Bank: Sendable {
    /// Stand for a lost connection, and for a 201 with unexpected JSON.
    static let lost: Int = 0
    static let reshaped: Int = 1

    private let script: Mutex<[Int]>

    init(_ statuses: [Int]) { script = Mutex(statuses) }

    func respond(to response: StubResponse) async throws {
        let status: Int = script.withLock { $0.count > 1 ? $0.removeFirst() : $0[0] }
        switch status {
        case Self.lost: try await response.disconnect()
        case Self.reshaped: try await response.send(201, body: Array("{}".utf8))
        default:
            try await response.send(
                status, headers: ["Location": "/receipt"], body: Array(#"{"id":"t"}"#.utf8))
        }
    }
}

@Suite("Requests whose outcome is unknown", .timeLimit(.minutes(3)))
struct UnknownOutcomeTests {
    private static let post: Transfer.Body = { _ = try await HTTP.post($0 + "/pay").json(Receipt.self) }

    /// Returns the run's status after `hours`, or `inDoubt`, and the requests that the bank has received.
    private func pay(
        _ statuses: [Int], hours: Int = 5, isReversible: Bool = false, isIrreversible: Bool = false,
        failsAfter: Duration? = nil, body: @escaping Transfer.Body = post,
        rollback: @escaping Transfer.Body = { _ in },
        then next: (TestNode<Transfers>) async throws -> Void = { _ in }
    ) async throws -> (status: String, requests: [StubRequest]) {
        let bank = Bank(statuses)
        var status: String = ""
        let requests = try await withServer {
            try await bank.respond(to: $1)
        } _: { server in
            let transfer = Transfer(
                url: server.url, isReversible: isReversible, isIrreversible: isIrreversible,
                failsAfter: failsAfter, body: body,
                rollback: rollback)
            let node = try await TestNode(Transfers(transfer: transfer), timeout: .seconds(120))
            try await node.client.transfer("a").create()
            try await node.advance(by: .hours(hours) + .minutes(1))
            try await next(node)
            try await node.settle()
            let run = try #require(try await node.client.transfer("a").snapshot().run)
            status = run.waitingFor?.hasSuffix("in doubt") == true ? "inDoubt" : "\(run.status)"
            await node.stop()
        }
        return (status, requests)
    }

    /// A search precedes each attempt. It responds with 200 if it finds the payment, and otherwise with 202.
    @Test(
        "An irreversible step fails only after a rejection, and otherwise looks up its request without a key",
        arguments: [
            ([202, 402], "failed"), ([503, 202, 402], "failed"), ([202, Bank.reshaped, 200], "completed"),
            ([202, 503, 202, 402, 404, 200], "completed"), ([202, 409, 200], "completed"),
            ([202, Bank.lost, 202, 401, 202, 402, 202], "inDoubt"), ([202, 409, 202], "inDoubt"),
            ([202, 302, 200], "completed"), ([202, 408, 202, 401, 202, 402, 200], "completed"),
        ])
    func irreversibleStepFindsOut(statuses: [Int], expected: String) async throws {
        let (status, requests) = try await pay(statuses, isIrreversible: true)
        #expect(status == expected && requests.count == statuses.count)
        #expect(requests.allSatisfy { ($0.headers["idempotency-key"] == nil) == ($0.target == "/search") })
    }

    @Test(
        "An executed request with an unusable response is in doubt",
        arguments: [[Bank.reshaped], [303, 404], [301], [302]])
    func unusableResponseIsInDoubt(statuses: [Int]) async throws {
        let (status, requests) = try await pay(statuses)
        #expect(status == "inDoubt")
        #expect(requests.count { $0.method == "POST" } == 1)
    }

    private static let payTwo: Transfer.Body = { url in
        for name in ["ada", "bob"] { _ = try? await HTTP.post(url + "/pay", json: name) }
    }

    @Test("A different request under the step's key is not sent, and nothing is reversed", arguments: 0..<3)
    func secondRequestIsRefused(form: Int) async throws {
        let (status, requests) = try await pay(
            form == 2 ? [202, 200] : [200], isReversible: form == 1, isIrreversible: form == 2,
            body: Self.payTwo, rollback: Self.post)
        #expect(status == "inDoubt")
        #expect(requests.filter { $0.target != "/search" }.map(\.body) == [Array(#""ada""#.utf8)])
    }

    @Test("A failed request leaves the step's key to the next one", arguments: [401, 503, Bank.lost])
    func failedRequestReleasesKey(failure: Int) async throws {
        let (status, requests) = try await pay([failure, 201], body: Self.payTwo)
        #expect(status == "completed" && requests.count == 2)
    }

    @Test("A step can log in, repeat its request, and send another one under its own key")
    func harmlessRequestsAreSent() async throws {
        let body: Transfer.Body = { url in
            try await HTTP.post(url + "/login")
            for token in ["Bearer a", "Bearer b"] {
                try await HTTP.post(url + "/pay", headers: ["Authorization": token])
            }
            try await HTTP.post(url + "/mail", headers: ["Idempotency-Key": "own"])
        }
        let (status, requests) = try await pay([201], body: body)
        #expect(status == "completed" && requests.count == 4)
    }

    @Test("Code can catch an undecodable response")
    func undecodableResponseCanBeCaught() async throws {
        let (status, _) = try await pay([Bank.reshaped], body: { try? await Self.post($0) })
        #expect(status == "completed")
    }

    @Test(
        "A reversible step and a request without a key still fail", arguments: [[Bank.reshaped], [503, 401]])
    func otherRequestsFail(statuses: [Int]) async throws {
        #expect(try await pay(statuses, isReversible: true).status == "failed")
        let withoutKey: Transfer.Body = { url in
            var call = HTTPCall("POST", url + "/pay")
            call.sendsIdempotencyKey = false
            _ = try await HTTP.sendExpectingSuccess(call).json(Receipt.self)
        }
        #expect(try await pay(statuses, body: withoutKey).status == "failed")
    }

    @Test("An inconclusive status is retried only after an unknown outcome", arguments: [401, 403, 404])
    func inconclusiveStatusIsRetried(rejection: Int) async throws {
        #expect(try await pay([Bank.lost, rejection, rejection, 201]).status == "completed")
        #expect(try await pay([408, rejection, 201]).status == "completed")
        #expect(try await pay([429, rejection, 201]).status == "failed")
    }

    @Test("A retry after an unknown outcome is never reported as unreachable", arguments: [false, true])
    func retryIsNotUnreachable(followsUnknownOutcome: Bool) async throws {
        var closed: String = ""
        _ = try await withServer {
            try await $1.send()
        } _: {
            closed = $0.url
        }
        var attempt = StepAttempt(run: [1], path: HistoryPath([.name("pay")]), number: 2)
        attempt.facts.followsUnknownOutcome = followsUnknownOutcome
        let task = StepAttempt.run(attempt) { Task { [closed] in try await HTTP.post(closed + "/pay") } }
        let error = await #expect(throws: HTTPCallError.self) { try await task.value }
        #expect(error?.leavesOutcomeUnknown == followsUnknownOutcome)
    }

    @Test("Status 409 never fails a step after an unknown outcome")
    func lateConflictIsRetried() async throws {
        let statuses: [Int] = [Bank.lost] + Array(repeating: 409, count: 12) + [201]
        #expect(try await pay(statuses, hours: 14).status == "completed")
    }

    @Test("A key is not reused after 24 hours, whatever the code does with errors", arguments: [false, true])
    func expiredKeyIsNotSent(wrapsErrors: Bool) async throws {
        let wrapping: Transfer.Body = { url in
            do { try await Self.post(url) } catch { throw BankError() }
        }
        let (status, requests) = try await pay(
            [504, 429], hours: 30, body: wrapsErrors ? wrapping : Self.post)
        #expect(status == "inDoubt")
        #expect((24...25).contains(requests.count))
    }

    @Test(
        "A reversible step with an expired key is in doubt, and is reversed only if an operator fails it",
        arguments: [
            (nil, "inDoubt"), (Steering.completeStep("pay"), "completed"),
            (Steering.failStep("pay"), "failed"),
        ] as [(Steering?, String)])
    func reversibleStepKeepsExpiredKey(command: Steering?, expected: String) async throws {
        let (status, requests) = try await pay(
            [504] + Array(repeating: 429, count: 24) + [201], hours: 30, isReversible: true,
            rollback: { try await HTTP.post($0 + "/refund") },
            then: { node in
                if let command { try await node.client.transfer("a").steer(command) }
                try await node.advance(by: .hours(1))
            })
        #expect(status == expected)
        #expect((24...25).contains(requests.count { $0.target == "/pay" }))
        #expect(requests.contains { $0.target == "/refund" } == (expected == "failed"))
    }

    /// Wraps the client's errors, and spaces the attempts seven hours apart.
    private static let refund: Transfer.Body = { url in
        do { try await HTTP.post(url + "/refund") } catch { throw RetryAfter(.hours(7)) }
    }

    @Test(
        "A rollback sends an expired key only if --repeat names it, and can be completed instead",
        arguments: [nil, "*", "pay", "pay/#0", "complete"], [false, true])
    func rollbackKeepsExpiredKey(choice: String?, isDeferred: Bool) async throws {
        // The rollback of a failed step is deferred, and that of a whole run is not.
        let (status, requests) = try await pay(
            [503, 503, 503, 503, 201], hours: isDeferred ? 23 : 71, isReversible: true,
            failsAfter: .hours(48),
            body: { _ in if isDeferred { throw Unretryable("declined") } }, rollback: Self.refund,
            then: { node in
                node.crash()
                try await node.advance(by: .hours(6))
                var steering = Steering(.recover)
                steering.repeats = choice.map { [$0] } ?? []
                if choice == "complete" { steering = .completeStep("pay/#0") }
                try await node.client.transfer("a").steer(steering)
                try await node.advance(by: .minutes(5))
            })
        #expect(requests.count == (choice == "pay/#0" ? 5 : 4))
        let rolledBack: String = choice == "pay/#0" || choice == "complete" ? "failed" : "rollingBack"
        #expect(status == (isDeferred ? "completed" : rolledBack))
    }

    @Test("A deferred rollback that was never executed is sent after 24 hours")
    func rejectedRollbackIsRetried() async throws {
        let (_, requests) = try await pay(
            Array(repeating: 429, count: 20) + [201], hours: 150, isReversible: true,
            body: { _ in throw Unretryable("declined") }, rollback: Self.refund)
        #expect(requests.count == 21)
    }

    @Test("A request that was never executed is sent after 24 hours")
    func certainFailuresAreRetried() async throws {
        let statuses: [Int] = Array(repeating: 429, count: 27) + [201]
        #expect(try await pay(statuses, hours: 30).status == "completed")
    }

    @Test("An operator can send a request again under its expired key")
    func repetitionSendsAgain() async throws {
        let (status, requests) = try await pay(
            [504] + Array(repeating: 429, count: 24) + [201], hours: 30,
            then: { node in
                var steering = Steering(.recover)
                steering.repeats = ["pay"]
                try await node.client.transfer("a").steer(steering)
                try await node.advance(by: .hours(2))
            })
        #expect(status == "completed")
        #expect(Set(requests.map { $0.headers["idempotency-key"] }).count == 1)
        #expect(requests.first?.headers["idempotency-key"] != nil)
    }
}
