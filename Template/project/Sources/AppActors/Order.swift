import Apus

/// An actor with a workflow, which starts when the order is created.
struct Order: DurableActor {
    struct State: DurableState { var status: String = "new" }
    struct Queues: Declarations { let approval = Queue<Bool>() }
    struct Actions: Declarations { let status = Query<String> { $0.state.status } }

    // An order must be created first, so that an approval for a mistyped key charges nobody.
    let options: ActorOptions = ActorOptions(creation: .explicit)

    func run(_ workflow: inout Workflow<Self>) async throws {
        // Waits for minutes or months, across restarts.
        guard try await workflow.next("approval", from: \.approval).body else {
            try await workflow.turn("reject") { $0.state.status = "rejected" }
            return
        }

        // Call your payment service in steps. Once a step's result is recorded, the step never runs again.
        // Pass the values that it needs as `input:`, so that they are recorded too.
        let order: String = workflow.key.description
        // A refund needs the payment's ID, so create the payment first, without charging anything.
        let payment: String = try await workflow.step("create-payment", input: order) { order, attempt in
            print("creating a payment for order \(order) with the key \(attempt.idempotencyKey)")
            return "payment-\(Int.random(in: 1_000...9_999))"
        }
        let receipt: String = try await workflow.reversible("charge", input: payment) { payment, attempt in
            print("confirming \(payment) with the key \(attempt.idempotencyKey)")
            return "receipt \(Int.random(in: 1_000...9_999))"
        } rollback: { payment, _ in
            // Runs if the charge or a later operation fails, or after `apus runs restart --rollback`.
            // Read the payment: cancel it if it is unpaid, and refund it if it is paid.
            print("cancelling or refunding \(payment)")
        }
        try await workflow.turn("paid") { turn in
            turn.state.status = "paid, \(receipt)"
        } rollback: { turn in
            turn.state.status = "refunded"
        }
    }
}
