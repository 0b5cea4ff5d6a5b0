import Apus
import ApusHTTP
import ApusStubServer
import ApusWorkflowCore
import Synchronization
import Testing

@Suite("The reference's Stripe client against a mock with Stripe's rules", .timeLimit(.minutes(1)))
struct StripeTests {
    /// Repeats the first response for a key, and rejects the key at another endpoint.
    private final class Mock: Sendable {
        struct Payment {
            var status: String = "requires_confirmation"
            var isRefunded: Bool = false
        }

        struct Response {
            let status: Int
            var json: String = "{}"
            var headers: [String: String] = [:]
        }

        struct State {
            var payments: [String: Payment] = [:]
            /// The operations whose next requests fail with status 500, in order.
            var failing: [String] = []
            /// Whether the next request fails with status 500 before Stripe has seen its key.
            var isProxyFailing: Bool = false
            var responses: [String: (target: String, response: Response)] = [:]
        }

        let state: Mutex<State> = Mutex(State())

        var statuses: [String] { state.withLock { $0.payments.values.map(\.status) } }

        func respond(to request: StubRequest) -> Response {
            state.withLock { state in
                if state.isProxyFailing {
                    state.isProxyFailing = false
                    return Response(status: 500)
                }
                let key: String? = request.headers["idempotency-key"]
                if let key, var first = state.responses[key] {
                    first.response.headers["Idempotent-Replayed"] = "true"
                    return first.target == request.target ? first.response : Response(status: 400)
                }
                let response: Response = Self.execute(request, in: &state)
                if let key { state.responses[key] = (request.target, response) }
                return response
            }
        }

        private static func execute(_ request: StubRequest, in state: inout State) -> Response {
            let operation: String = request.target.split(separator: "/").last.map(String.init) ?? ""
            if state.failing.first == operation {
                state.failing.removeFirst()
                return Response(status: 500)
            }
            let text: String = request.target + "?" + String(decoding: request.body, as: UTF8.self)
            var id: String =
                text.split { "/?=".contains($0) }.first { $0.hasPrefix("pi_") }.map(String.init) ?? ""
            if operation == "payment_intents" {
                id = "pi_\(state.payments.count + 1)"
                state.payments[id] = Payment()
            }
            guard var payment = state.payments[id] else { return Response(status: 404) }
            switch operation {
            case "confirm", "cancel":
                guard payment.status == "requires_confirmation" else { return Response(status: 400) }
                payment.status = operation == "confirm" ? "succeeded" : "canceled"
            case "refunds":
                guard request.body == Array("payment_intent=\(id)".utf8) else { return Response(status: 400) }
                guard payment.status == "succeeded", !payment.isRefunded else { return Response(status: 400) }
                payment.isRefunded = true
            default: break
            }
            state.payments[id] = payment
            let isExpanded: Bool = request.target.hasSuffix("=latest_charge")
            let charge: String = isExpanded ? #"{"refunded":\#(payment.isRefunded)}"# : #""ch_1""#
            let members: String = #""status":"\#(payment.status)","latest_charge":\#(charge)"#
            return Response(status: 200, json: #"{"id":"\#(id)","amount":900,\#(members)}"#)
        }
    }

    /// Runs `body` as a step with two attempts, and returns whether one of them has succeeded.
    private func step(_ name: String, _ body: @escaping @Sendable () async throws -> Void) async -> Bool {
        for number in 1...2 {
            let attempt = StepAttempt(run: [1], path: HistoryPath([.name(name)]), number: number)
            let task = StepAttempt.run(attempt) { Task { try await body() } }
            if case .success = await task.result { return true }
        }
        return false
    }

    private func withStripe(_ body: (Stripe, Mock) async throws -> Void) async throws {
        let mock = Mock()
        _ = try await withServer { request, response in
            let result: Mock.Response = mock.respond(to: request)
            try await response.send(result.status, headers: result.headers, body: Array(result.json.utf8))
        } _: { server in
            try await body(
                Stripe(url: server.url, secretKey: "sk", customer: "cus", paymentMethod: "pm"), mock)
        }
    }

    @Test("One server error blocks no retry", arguments: ["payment_intents", "cancel", "refunds"])
    func serverErrorIsRetried(failing: String) async throws {
        try await withStripe { stripe, mock in
            mock.state.withLock { $0.failing = [failing] }
            #expect(await step("create") { _ = try await stripe.create(cents: 900, key: "create") })
            if failing == "refunds" {
                for _ in 0..<2 {
                    let cents: Int = try await stripe.confirm("pi_1", key: "charge")
                    #expect(cents == 900)
                }
                #expect(await step("rollback") { try await stripe.refund("pi_1") })
            } else {
                #expect(await step("rollback") { try await stripe.cancel("pi_1") })
            }
            let status: Stripe.Status = try await stripe.status(of: "pi_1")
            #expect(status == (failing == "refunds" ? .refunded : .cancelled))
        }
    }

    @Test("A refund follows a cancellation that a late confirmation has made fail")
    func refundFollowsFailedCancellation() async throws {
        try await withStripe { stripe, _ in
            _ = try await stripe.create(cents: 900, key: "create")
            let status: Stripe.Status = try await stripe.status(of: "pi_1")
            #expect(status == .unpaid)
            _ = try await stripe.confirm("pi_1", key: "charge")
            #expect(await !step("rollback") { try await stripe.cancel("pi_1") })
            #expect(await step("rollback") { try await stripe.refund("pi_1") })
        }
    }

    @Test("A restored run finds the payment that it has already charged", arguments: 0...2, [false, true])
    func restoredRunChargesOnce(savedErrors: Int, proxyFails: Bool) async throws {
        try await withStripe { stripe, mock in
            mock.state.withLock { state in
                state.failing = Array(repeating: "payment_intents", count: savedErrors)
                state.isProxyFailing = proxyFails
            }
            for _ in 0..<savedErrors + (proxyFails ? 1 : 0) {
                await #expect(throws: HTTPStatusError.self) {
                    try await stripe.create(cents: 900, key: "create")
                }
            }
            // The backup precedes both steps, so they run again with the same keys.
            for _ in 0..<2 {
                let id: String = try await stripe.create(cents: 900, key: "create")
                let cents: Int = try await stripe.confirm(id, key: "charge")
                #expect(cents == 900 && mock.statuses == ["succeeded"])
            }
        }
    }

    @Test("A restored run does not count a refunded payment as paid")
    func restoredRunSeesRefund() async throws {
        try await withStripe { stripe, _ in
            let id: String = try await stripe.create(cents: 900, key: "create")
            _ = try await stripe.confirm(id, key: "charge")
            try await stripe.refund(id)
            await #expect(throws: Unretryable.self) { try await stripe.confirm(id, key: "charge") }
        }
    }

    @Test("A creation that has used all of its keys fails without a payment")
    func keysAreLimited() async throws {
        try await withStripe { stripe, mock in
            mock.state.withLock { $0.failing = Array(repeating: "payment_intents", count: 20) }
            for _ in 0..<20 { _ = try? await stripe.create(cents: 900, key: "create") }
            await #expect(throws: Unretryable.self) { try await stripe.create(cents: 900, key: "create") }
            #expect(mock.statuses.isEmpty)
        }
    }
}
