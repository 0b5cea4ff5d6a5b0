/// A suspended operation that waits for a time, a message, a response or a resource.
package struct RunWait: Hashable, Sendable {
    package enum Goal: Hashable, Sendable {
        case sleep
        /// The retry delay of a step. The wait and the step share a ticket.
        case retry
        case message(queues: [String], limit: Int)
        /// A response from the actor `target`. `needsRun` is true if it comes from that actor's run
        /// rather than from an action.
        case answer(target: String, needsRun: Bool = false)
        /// The response to the request in `queue` of `target`, which `operation` has sent. A compensation
        /// waits for it, because it reverses only a request that has succeeded.
        case requestOutcome(operation: String, target: String, queue: String)
        /// Outbox capacity for a message to another actor.
        case room(target: String)
        /// Permission to run `step`: a slot in each of `limits`, or free node capacity if `limits` is
        /// empty.
        case permit(step: String, limits: [String])
        /// A worker of `task` with a free slot for a remote step.
        case worker(step: String, task: String)
        /// The outcome of a remote step's attempt.
        case job
        /// An operator's decision about an operation in doubt. `problem` has its reason, key and input.
        case doubt(problem: String)
        /// Any other event. `description` completes the phrase "waiting for".
        case event(description: String)
    }

    package var goal: Goal
    /// The operation that waits.
    package var node: WorkflowCore.Node
    /// When the wait began, in microseconds since 1970.
    package var startedAt: UInt64
    /// When the wait times out, in microseconds since 1970, or nil if it has no timeout.
    package var deadline: UInt64?
    /// Whether the wait shares its ticket with a step.
    let belongsToStep: Bool
}

extension RunWait.Goal {
    /// The error to report for a wait that may need an operator, because no timeout ends it.
    var problem: FailureRecord? {
        if case .doubt(let problem) = self {
            return FailureRecord(type: FailureRecord.inDoubt, message: problem)
        }
        guard case .requestOutcome(let operation, let target, let queue) = self else { return nil }
        return FailureRecord(
            type: "UnansweredRequest",
            message: """
                the compensation waits for the response to the request "\(operation)"; answer it, or find \
                its ID with `apus queues show \(target)`, and withdraw it with \
                `apus queues cancel \(target) --queue \(queue) --message ID`
                """)
    }
}
