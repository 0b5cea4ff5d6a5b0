/// The state of the current attempt of an unfinished step.
///
/// Switch over it without `default` in code that stops or changes a run, so that no state is overlooked.
package enum AttemptState: Hashable, Sendable {
    /// The attempt is ready to start, or is waiting for its retry delay, a permit or a worker.
    case due
    /// The attempt is deferred, for example during a handover, until `RunCore.releasePostponed` is called.
    case postponed
    /// The attempt starts once the actor's pending records are committed.
    case committing
    /// The step's body is running in this process.
    case running
    /// A worker is running the attempt. The step's history entry contains the `AttemptLease`.
    case leased
}
