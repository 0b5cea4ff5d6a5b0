import Apus
import ApusHTTP
import ApusStubServer
import ApusWorkflowCore
import Synchronization
import Testing

@Suite("The reference's Stripe client against a mock with Stripe's rules", .timeLimit(.minutes(1)))
struct StripeTests {
    /// Holds one payment. It repeats the first response for a key, and rejects the key at another endpoint.
    private final class Mock: Sendable {
        struct State {
            var status: String = "requires_confirmation"
            var isRefunded: Bool = false
            /// The operation whose next request fails with status 500.
            var failing: String?
            var responses: [String: (target: String, status: Int)] = [:]
        }

        let state: Mutex<State> = Mutex(State())

        func respond(to request: StubRequest) -> (status: Int, json: String) {
            state.withLock { state in
                let key: String? = request.headers["idempotency-key"]
                let status: Int
                if let key, let first = state.responses[key] {
                    status = first.target == request.target ? first.status : 400
                } else {
                    status = Self.execute(request, in: &state)
                    if let key { state.responses[key] = (request.target, status) }
                }
                let isExpanded: Bool = request.target.hasSuffix("=latest_charge")
                let charge: String = isExpanded ? #"{"refunded":\#(state.isRefunded)}"# : #""ch_1""#
                let members: String = #""status":"\#(state.status)","latest_charge":\#(charge)"#
                return (status, #"{"id":"pi_1","amount":900,\#(members)}"#)
            }
        }

        private static func execute(_ request: StubRequest, in state: inout State) -> Int {
            let operation: String = request.target.split(separator: "/").last.map(String.init) ?? ""
            if state.failing == operation {
                state.failing = nil
                return 500
            }
            switch operation {
            case "confirm", "cancel":
                guard state.status == "requires_confirmation" else { return 400 }
                state.status = operation == "confirm" ? "succeeded" : "canceled"
            case "refunds":
                guard request.body == Array("payment_intent=pi_1".utf8) else { return 400 }
                guard state.status == "succeeded", !state.isRefunded else { return 400 }
                state.isRefunded = true
            default: break
            }
            return 200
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
            let (status, json) = mock.respond(to: request)
            try await response.send(status, body: Array(json.utf8))
        } _: { server in
            try await body(
                Stripe(url: server.url, secretKey: "sk", customer: "cus", paymentMethod: "pm"), mock)
        }
    }

    @Test("One server error blocks no retry", arguments: ["payment_intents", "cancel", "refunds"])
    func serverErrorIsRetried(failing: String) async throws {
        try await withStripe { stripe, mock in
            mock.state.withLock { $0.failing = failing }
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
            let status: Stripe.Status = try await stripe.status(of: "pi_1")
            #expect(status == .unpaid)
            _ = try await stripe.confirm("pi_1", key: "charge")
            #expect(await !step("rollback") { try await stripe.cancel("pi_1") })
            #expect(await step("rollback") { try await stripe.refund("pi_1") })
        }
    }
}
