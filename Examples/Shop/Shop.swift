import Apus
import ApusHTTP
import Foundation

/// Selects a simulated release: 1 is the original, 2 adds a step to orders, and 3 guards that step with a
/// version check.
let release = ProcessInfo.processInfo.environment["RELEASE"] ?? "1"
let services = ProcessInfo.processInfo.environment["APUS_OUTSIDE_URL"] ?? "http://127.0.0.1:7500"

/// Names its charge by the idempotency key, because the charge's response may have been lost.
struct Refund: Encodable {
    let cents: Int
    let charge: String
}

/// An order that is charged, waits to be packed, and is shipped.
struct Order: DurableActor {
    struct State: DurableState { var cents = 1_000 }
    struct Queues: Declarations { let packed = Queue<String>() }
    struct Actions: Declarations {
        let setPrice = Action<Int, Int> { turn, cents in
            turn.state.cents = cents
            return cents
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        var isChecked = release == "2"
        if release == "3" { isChecked = try await workflow.version("fraud-check", latest: 2) > 1 }
        if isChecked {
            try await workflow.step("check") { _ = try await HTTP.post("\(services)/check", json: 0) }
        }

        let cents = try await workflow.turn("price") { $0.state.cents }
        try await workflow.reversible("charge", input: cents) { cents, _ in
            _ = try await HTTP.post("\(services)/charge", json: cents)
        } rollback: { cents, charge in
            _ = try await HTTP.post(
                "\(services)/refund", json: Refund(cents: cents, charge: charge.idempotencyKey))
        }
        let parcel = try await workflow.next("packed", from: \.packed).body
        return "\(cents) cents, shipped in \(parcel)"
    }
}

/// An invoice that is mailed to the address in its input, with at most one retry.
struct Invoice: DurableActor {
    typealias Input = String

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let address = try workflow.input ?? "nobody"
        try await workflow.step("mail", input: address, retry: .upTo(1)) { address in
            _ = try await HTTP.post("\(services)/mail", json: address)
        }
        return "mailed to \(address)"
    }
}

struct Shop: Registry {
    let order = Order()
    let invoice = Invoice()
}
