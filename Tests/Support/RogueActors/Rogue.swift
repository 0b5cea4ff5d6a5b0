import Apus
import Synchronization

/// An actor with one bug, until it is fixed.
public struct Rogue: DurableActor {
    public final class BugFix: Sendable {
        public let isDone: Atomic<Bool>
        /// How long code stands that blocks.
        let blockingSeconds: Double
        public init(isDone: Bool = false, blockingSeconds: Double = 2) {
            self.isDone = Atomic(isDone)
            self.blockingSeconds = blockingSeconds
        }
    }
    public struct Bug: Codable, Sendable {
        public var place: Entrance
        public var deed: Misdeed
        public init(place: Entrance, deed: Misdeed) { (self.place, self.deed) = (place, deed) }
    }
    public struct State: DurableState {
        var bug: Bug?
        var count = 0
        public init() {}
    }
    /// A value whose type has code of its own.
    public struct Value: Codable, Sendable {
        var bug: Bug?
        init(bug: Bug?) { self.bug = bug }
        public init(from decoder: any Decoder) throws {
            // A decoder knows no actor: the message says what happens.
            let deed = Misdeed(rawValue: try decoder.singleValueContainer().decode(String.self))
            Rogue.current.pass(.decodedMessage, deed.map { Bug(place: .decodedMessage, deed: $0) })
        }
        public func encode(to encoder: any Encoder) throws {
            Rogue.current.pass(.encodedResult, bug)
            var container = encoder.singleValueContainer()
            try container.encode("value")
        }
    }
    public struct Queues: Declarations {
        let values = Queue<Value>()
        let goes = Queue<Int>()
        public init() {}
    }
    struct Failure: Error {}

    public let bugFix: BugFix
    let turnTimeout: Duration
    public var options: ActorOptions {
        ActorOptions(
            idle: .milliseconds(50), actionTimeout: .milliseconds(400), turnTimeout: turnTimeout)
    }

    public init(bugFix: BugFix, turnTimeout: Duration = .milliseconds(300)) {
        (self.bugFix, self.turnTimeout) = (bugFix, turnTimeout)
    }

    /// Where the bug is.
    func pass(_ place: Entrance, _ bug: Bug?) {
        guard let bug, bug.place == place, !bugFix.isDone.load(ordering: .relaxed) else { return }
        bug.deed.happen(bugFix)
    }

    /// Whether the bug blocks an attempt of the step or of its rollback, until that attempt times out.
    private func blocksStep(_ bug: Bug?) -> Bool {
        guard let bug, bug.deed.isHold, !bugFix.isDone.load(ordering: .relaxed) else { return false }
        return [.effect, .effectGroup, .rollback].contains(bug.place)
    }

    public func onCreate(_ turn: inout Turn<Self>, input: Bug?) throws {
        turn.state.bug = input
        pass(.onCreate, input)
    }
    public func onWake(_ turn: inout Turn<Self>) throws {
        // Not yet when it is made.
        if turn.state.count > 0 { pass(.onWake, turn.state.bug) }
    }
    public func onSleep(_ turn: inout Turn<Self>) throws { pass(.onSleep, turn.state.bug) }
    public func onDestroy(_ turn: inout Turn<Self>) throws { pass(.onDestroy, turn.state.bug) }

    public struct Actions: Declarations {
        let act = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            Rogue.current.pass(.action, turn.state.bug)
            return turn.state.count
        }
        let look = Query<Int> { view in
            Rogue.current.pass(.query, view.state.bug)
            return view.state.count
        }
        let work = AsyncAction<Int, Int> { context, amount in
            let bug = try await context.state.bug
            context.definition.pass(.asyncAction, bug)
            return try await context.turn("add") { turn in
                turn.state.count += amount
                context.definition.pass(.asyncActionTurn, bug)
                return turn.state.count
            }
        }
        public init() {}
    }
    /// The actor of the process: declarations have no other way to it.
    static var current: Rogue { running.withLock { $0 } ?? Rogue(bugFix: BugFix()) }
    public static let running = Mutex<Rogue?>(nil)

    public func run(_ workflow: inout Workflow<Self>) async throws {
        let bug = workflow.latestState.bug
        _ = try await workflow.next("go", from: \.goes)
        pass(.body, bug)
        try await workflow.join(
            "branches",
            Branch("one") { [self] branch in
                try await branch.turn("in-branch") { $0.state.count += 1 }
                pass(.branch, bug)
                try await branch.turn("in-branch-2") { $0.state.count += 1 }
            },
            Branch("two") { branch in try await branch.turn("other") { $0.state.count += 1 } })
        try await workflow.turn("turn") { [self] turn in
            pass(.turn, bug)
            turn.state.count += 1
        }
        let retry = RetryPolicy(retries: 5, initial: .milliseconds(1), cap: .milliseconds(1))
        // On a busy machine, a correct attempt or a stack overflow can take longer than the short timeout.
        let timeout: Duration = blocksStep(bug) ? .milliseconds(400) : .seconds(30)
        try await workflow.step("effect", retry: retry, timeout: timeout) { [self] in
            pass(.effect, bug)
            await withTaskGroup(of: Void.self) { group in
                group.addTask { [self] in
                    await Task.yield()
                    pass(.effectGroup, bug)
                }
            }
            return 1
        } commit: { [self] turn, value in
            pass(.commit, bug)
            turn.state.count += value
        }
        if bug?.place == .rollback {
            try await workflow.reversible("reversed", input: NoInput(), retry: retry, timeout: timeout) {
                _, _ in
            } rollback: { [self] _, _ in
                pass(.rollback, bug)
            }
        }
        if bug?.place == .retryIf {
            let decide: @Sendable (any Error) -> Bool = { [self] _ in
                pass(.retryIf, bug)
                return true
            }
            try await workflow.step("failing", retry: retry, retryIf: decide) { [bugFix] in
                if !bugFix.isDone.load(ordering: .relaxed) { throw Failure() }
            }
        }
        if bug?.place == .encodedResult {
            _ = try await workflow.turn("encoded") { _ in Value(bug: bug) }
        }
        if bug?.place == .rollback { throw Failure() }
    }
}
