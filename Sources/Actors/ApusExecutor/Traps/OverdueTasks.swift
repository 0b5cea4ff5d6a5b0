import ApusStorage
import Synchronization

/// Detects tasks that wait for a Swift actor that trapped code still owns.
///
/// This is the rule of `SuspectedDeadlock`, for suspended tasks instead of blocked threads. After a trap
/// inside a Swift actor, a step attempt or an action that has timed out must end within `confirmationMicros`
/// of its cancellation. Otherwise the process exits. If the code merely ignores cancellation, the next
/// process tolerates that, because it has had no trap. All shards of a host share one instance.
package final class OverdueTasks: Sendable {
    static let confirmationMicros: UInt64 = 10_000_000
    /// The most tasks and the most causes to remember. One task is enough to confirm a deadlock.
    private static let entriesMax: Int = 64

    /// A cancelled task. It retains its user code until it ends, so the identifier stays unique.
    private struct Watch: Sendable {
        let userCode: ObjectIdentifier
        let executor: ObjectIdentifier
        /// When the task was cancelled, in microseconds of `RunningClock`.
        let cancelledAt: UInt64
    }

    /// An actor whose code trapped inside a Swift actor.
    struct Cause: Sendable {
        let actor: any UserCode
        let executor: ShardExecutor
    }

    private struct State: Sendable {
        var causes: [Cause] = []
        var watches: [Task<Void, Never>: Watch] = [:]
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    var watchedCount: Int { state.withLock { $0.watches.count } }

    /// Records a trap. The trapped code's own task never ends, which is no sign of a deadlock.
    func noteTrap(in userCode: any UserCode, holdsSwiftActor: Bool, on executor: ShardExecutor) {
        let cause = Cause(actor: userCode.blamedActor, executor: executor)
        let trapped = ObjectIdentifier(userCode)
        state.withLock { state in
            state.watches = state.watches.filter { $0.value.userCode != trapped }
            guard holdsSwiftActor else { return }
            state.causes = state.causes.suffix(Self.entriesMax - 1) + [cause]
        }
    }

    /// Starts to watch a task that has timed out, if code has trapped inside a Swift actor before.
    package func watch(_ task: Task<Void, Never>, of userCode: any UserCode, on executor: ShardExecutor) {
        let watch = Watch(
            userCode: ObjectIdentifier(userCode), executor: ObjectIdentifier(executor),
            cancelledAt: executor.runningClock.micros)
        let isWatched = state.withLock { state in
            guard !state.causes.isEmpty, state.watches.count < Self.entriesMax else { return false }
            state.watches[task] = watch
            return true
        }
        guard isWatched else { return }
        Task.detached { [self] in
            await task.value
            state.withLock { $0.watches[task] = nil }
        }
    }

    /// Ends the watches that have expired on a shard, and returns their user code.
    func takeUnfinished(on executor: ShardExecutor, now: UInt64) -> [ObjectIdentifier] {
        let shard = ObjectIdentifier(executor)
        return state.withLock { state in
            guard !state.watches.isEmpty else { return [] }
            let expired = state.watches.filter { _, watch in
                watch.executor == shard && now >= watch.cancelledAt + Self.confirmationMicros
            }
            for task in expired.keys { state.watches[task] = nil }
            return expired.values.map(\.userCode)
        }
    }

    func takeCauses() -> [Cause] { state.withLock { exchange(&$0.causes, with: []) } }
}
