import Apus

/// Uses schedules and a child run, and records their effects for `make test-upgrade`.
public struct VerifyReminder: DurableActor {
    public struct State: DurableState {
        /// The arguments of the reminders that have fired, in firing order.
        public var fired: [Int] = []
        public var hasChildEnded = false
        public init() {}
    }
    public struct Actions: Declarations {
        public let remind = Action<Int, NoOutput> { turn, number in
            _ = turn.schedule(after: .seconds(2)) { $0.fire(number) }
        }
        public let fire = Action<Int, NoOutput> { turn, number in turn.state.fired.append(number) }
        public init() {}
    }

    public func run(_ workflow: inout Workflow<Self>) async throws {
        let child = "child-of-\(workflow.key.parts[0])"
        let input = VerifyAlarm.Input(delayMillis: 2_000, rings: false)
        try await workflow.start("start-child", \AnnouncedRegistry.verifyAlarm, child, input: input)
        try await workflow.awaitRun("await-child", \AnnouncedRegistry.verifyAlarm, child)
        try await workflow.turn("record-end") { $0.state.hasChildEnded = true }
    }
}
