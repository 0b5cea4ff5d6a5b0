import Apus

/// Uses schedules and a child run, and records their effects for `make test-upgrade`.
struct VerifyReminder: DurableActor {
    struct State: DurableState {
        /// The arguments of the reminders that have fired, in firing order.
        var fired: [Int] = []
        var hasChildEnded = false
    }
    struct Actions: Declarations {
        let remind = Action<Int, NoOutput> { turn, number in
            _ = turn.schedule(after: .seconds(2)) { $0.fire(number) }
        }
        let fire = Action<Int, NoOutput> { turn, number in turn.state.fired.append(number) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let child = "child-of-\(workflow.key.parts[0])"
        let input = VerifyAlarm.Input(delayMillis: 2_000, rings: false)
        try await workflow.start("start-child", \LoadTestRegistry.verifyAlarm, child, input: input)
        try await workflow.awaitRun("await-child", \LoadTestRegistry.verifyAlarm, child)
        try await workflow.turn("record-end") { $0.state.hasChildEnded = true }
    }
}
