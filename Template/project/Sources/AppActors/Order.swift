import Apus

/// An actor with a workflow, which starts when the order is created.
struct Order: DurableActor {
    struct State: DurableState { var status: String = "new" }
    struct Queues: Declarations { let approval = Queue<Bool>() }
    struct Actions: Declarations { let status = Query<String> { $0.state.status } }

    // An order must be created first, so that an approval for a mistyped key charges nobody.
    // If a rollback fails, it is retried until it succeeds or an operator resolves it.
    let options: ActorOptions = ActorOptions(creation: .explicit, failedRollbacks: .retry)

    func run(_ workflow: inout Workflow<Self>) async throws {
        // Waits for minutes or months, across restarts.
        guard try await workflow.next("approval", from: \.approval).body else {
            try await workflow.turn("reject") { $0.state.status = "rejected" }
            return
        }

        // Call your payment service here. Once the step's result is recorded, the step never runs again.
        // Pass the values that it needs as `input:`, so that they are recorded too.
        try await workflow.step("charge", input: workflow.key.description) { order in
            print("charging order \(order)")
            return "receipt \(Int.random(in: 1_000...9_999))"
        } commit: { turn, receipt in
            turn.state.status = "paid, \(receipt)"
        } rollback: { receipt in
            // Runs if a later operation fails, or after `apus runs restart --rollback`.
            print("refunding \(receipt)")
        } rollbackCommit: { turn, _ in
            turn.state.status = "refunded"
        }
    }
}
