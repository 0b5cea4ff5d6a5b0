import ApusBase
import ApusWorkflowCore

/// Records a step's first attempt in the history if it runs for more than 50 ms, so that a replay after a
/// crash can detect the interrupted step even if the code has changed.
///
/// Fast attempts are not recorded, because that would double the number of commits per step.
struct AttemptRecorder {
    struct State {
        fileprivate var deadline: UInt64 = .max
    }

    private static let delay: Duration = .milliseconds(50)

    let run: RunContext

    /// The next time at which to record running step attempts, in microseconds since 1970, or `.max` if none
    /// need recording.
    var deadline: UInt64 { run.state.core.steps.isEmpty ? .max : run.state.attempts.deadline }

    /// Sets the recording deadline when a step's body suspends. The caller must arm the actor's timer.
    func stepDidSuspend() {
        // Keep a deadline that another step has set, which is earlier.
        guard run.state.core.steps.count == 1 || deadline == .max else { return }
        run.state.attempts.deadline = (run.now + Self.delay).rawValue
    }

    /// Stores the running attempts of at least this age, and sets the deadline for the younger ones.
    func record(olderThan age: Duration = delay) {
        let (entries, hasMore) = run.state.core.recordAttempts(olderThan: age, at: run.now)
        run.state.attempts.deadline = hasMore ? (run.now + Self.delay).rawValue : .max
        if !entries.isEmpty { run.host.record(entries.map(TurnOperation.init)) }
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
