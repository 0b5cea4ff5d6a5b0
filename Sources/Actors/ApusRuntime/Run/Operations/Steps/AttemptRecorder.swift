import ApusBase
import ApusExecutor
import ApusWorkflowCore

/// Records a step's first attempt in the history if it runs for more than 50 ms, so that a replay after a
/// crash can detect the interrupted step even if the code has changed.
///
/// Fast attempts are not recorded, because that would double the number of commits per step.
struct AttemptRecorder {
    struct State {
        fileprivate(set) var deadline: UInt64 = .max
    }

    private static let delay: Duration = .milliseconds(50)

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }

    /// The next time at which to record running step attempts, in microseconds since 1970, or `.max` if none
    /// need recording.
    var deadline: UInt64 { shared.core.steps.isEmpty ? .max : context.state.attempts.deadline }

    /// Sets the recording deadline when a step's body suspends.
    func stepDidSuspend() {
        // Keep a deadline that another step has set, which is earlier.
        guard shared.core.steps.count == 1 || deadline == .max else { return }
        context.state.attempts.deadline = (host.now + Self.delay).rawValue
    }

    /// Stores the running attempts of at least this age, and sets the deadline for the younger ones.
    func record(olderThan age: Duration = delay) {
        let (entries, hasMore) = shared.core.recordAttempts(olderThan: age, at: host.now)
        context.state.attempts.deadline = hasMore ? (host.now + Self.delay).rawValue : .max
        if !entries.isEmpty { host.record(entries.map(TurnOperation.init)) }
    }
}

extension ActorHost {
    /// Records all running attempts, for tests whose clock does not advance.
    package func recordRunningAttempts() {
        for shard in shards {
            shard.executor.post {
                for actor in shard.liveActors.values where actor.isAwake && !actor.isInTurn {
                    actor.run.recordAttempts()
                }
            }
        }
    }
}
