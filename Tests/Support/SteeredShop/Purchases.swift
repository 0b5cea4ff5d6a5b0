import Apus

/// A saga for the graph's tests and pictures: a charge, a race of two couriers, and a child run.
struct Purchase: DurableActor {
    struct Charge: Codable, Sendable {
        var id: String
        var cents: Int
    }

    struct Queues: Declarations { let signatures = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let id: String = workflow.key.description
        try await workflow.reversible("charge-card", input: 4_950, retry: .never) { cents, _ in
            Charge(id: "ch_\(id)", cents: cents)
        } rollback: { _, _ in
            try await callService("/refunds/\(id)", failure: "the card has expired")
        }
        let courier: String = try await workflow.race(
            "book-courier", booking("express", cents: 1_200, for: id),
            booking("standard", cents: 450, for: id))
        try await workflow.start("ship", \Showroom.parcel, id, rollback: true)
        let tracking: String = try await workflow.awaitRun("tracking", \Showroom.parcel, id)
        let signature: String = try await workflow.next("delivery", from: \.signatures).body
        return "\(tracking) by \(courier), signed by \(signature)"
    }

    private func booking(_ courier: String, cents: Int, for id: String) -> Branch<Self, String> {
        Branch(courier) { branch in
            try await branch.reversible("reserve-pickup", input: cents, retry: .never) { _, _ in
                try await callService("/couriers/\(courier)/\(id)", failure: "no driver is available")
                return courier
            } rollback: { _, _ in
                try await callService("/cancellations/\(id)", failure: "the pickup cannot be cancelled")
            }
        }
    }
}

struct Parcel: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let id: String = workflow.key.description
        try await workflow.reversible("buy-label", input: 390, retry: .never) { _, _ in
            "label-\(id)"
        } rollback: { _, _ in
        }
        return try await workflow.step("hand-over", retry: .never) {
            try await callService("/depots/\(id)", failure: "the address does not exist")
            return "1Z-\(id)"
        }
    }
}

/// Has more items than a node lists. Each of the last ten waits for a message.
struct ReaderMailing: DurableActor {
    struct Queues: Declarations { let approvals = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.forEach("readers", over: Array(0..<80), limit: 2) { reader, number in
            try await reader.step("render") { number }
            if number >= 70 { _ = try await reader.next("approval", from: \.approvals) }
        }
    }
}
