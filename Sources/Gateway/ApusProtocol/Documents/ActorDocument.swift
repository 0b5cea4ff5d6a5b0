import ApusBase

/// The JSON description of an actor. If you add a property here or to `RunDocument`, also add it to
/// `JSONOutput.writeActor`.
package struct ActorDocument: WireDocument {
    package var kind: String = ""
    package var key: [String] = []
    package var createdAt: Instant = .zero
    package var awake: Bool = false
    package var kept: Bool?
    package var expiresAt: Instant?
    /// The reason why an actor has no `expiresAt`, although its kind has a retention policy.
    package var expiryPreventedBy: String?
    package var state: JSONValue?
    package var input: JSONValue?
    /// Set in the response to a creation with an input, if the actor had been created without one.
    package var inputDiscarded: Bool?
    package var attributes: JSONValue?
    package var run: RunDocument?
    package var parent: String?
    package var callers: [String]?
    package var queues: [String: Int] = [:]
    package var undelivered: JSONValue?
    package var schedules: [ScheduleDocument]?
    /// The failed last firings of schedules that have ended, until an operator repeats or dismisses them.
    package var failedSchedules: [ListFirings.Firing]?
    /// The actor's problems, most urgent first. The response to a creation omits them.
    package var problems: [ActorProblem]?
    /// The limits for which the run's steps are waiting. This must remain the last property, because
    /// `LimitHolders` detects it at the end of the JSON.
    package var limits: [JSONValue]?
    package init() {}
}

package struct RunDocument: WireDocument {
    package var status: RunStatus = .pending
    package var since: Instant = .zero
    package var startedAt: Instant = .zero
    /// The run's ID, which distinguishes it from other runs of the same actor.
    package var id: String?
    /// The reason why the run is blocked, or `nil` if it is not blocked.
    package var reason: String?
    package var waitingFor: String?
    /// The step or wait that `waitingFor` describes.
    package var activity: ActivityDocument?
    /// A one-sentence explanation of the current status.
    package var explanation: String?
    /// The name of the current or failed operation.
    package var step: String?
    /// The error that keeps the run from progressing.
    package var error: FailureDocument?
    package var waits: [String]?
    /// The steps and waits that `waits` describes, in the same order.
    package var activities: [ActivityDocument]?
    /// The addresses of the actors whose runs this run is waiting for.
    package var awaits: [String]?
    package var failedBranches: [FailureDocument]?
    package var open: [JSONValue]?
    package var output: JSONValue?
    package var failure: FailureDocument?
    package var previous: JSONValue?
    /// The management commands that the run has received, oldest first.
    package var steering: [CommandDocument]?
    /// The recent faults of the actor's code, such as traps.
    package var strikes: [StrikeDocument]?
    /// The number of rollbacks that the actor owes, including those of earlier runs.
    package var owedRollbacks: UInt64?
    /// `operator` or `parent`, if the run has ended and is closed. Its error is then no problem.
    package var closedBy: String?
    package init() {}

    package var hasEnded: Bool { [.completed, .failed, .cancelled].contains(status) }
    package var hasFailed: Bool { status == .failed || status == .cancelled }
}

/// A running step or a wait. `type` is a string, because later releases can add types.
package struct ActivityDocument: WireDocument {
    package var type: String = ""
    package var path: String?
    package var attempt: UInt64?
    package var queues: [String]?
    /// The address of the actor that the run waits for.
    package var target: String?
    package init() {}
}

package struct CommandDocument: WireDocument {
    package var at: Instant = .zero
    package var command: String = ""
    package var by: String?
    package var outcome: String = ""
    /// The path of the operation to which a rewind returned.
    package var rewoundTo: String?
    package init() {}
}

package struct StrikeDocument: WireDocument {
    package var at: Instant = .zero
    package var reason: String = ""
    package init() {}
}

/// An error in a run. `path` is set for a failed branch, and `startedAt` and `endedAt` are set for a failed
/// attempt.
package struct FailureDocument: WireDocument {
    package var path: String?
    package var type: String = ""
    package var message: String = ""
    /// The code of an `ActorError`.
    package var code: String?
    /// The code and the message of the `ActorError` that failed a run, also from a step, branch or child run.
    package var causeCode: String?
    package var causeMessage: String?
    /// The `errorDescription` of a `LocalizedError`.
    package var description: String?
    package var startedAt: Instant?
    package var endedAt: Instant?
    /// The task, worker and traceback of an attempt that failed on a worker.
    package var task: String?
    package var worker: String?
    package var traceback: String?
    package init() {}
}

package struct ScheduleDocument: WireDocument {
    package var name: String = ""
    package var action: String = ""
    /// Present only in the output of `ListSchedules`, because the inputs of one actor can have 64 MiB.
    package var input: JSONValue?
    /// The schedule expression.
    package var comes: String = ""
    package var timeZone: String?
    package var next: Instant = .zero
    package var missed: String?
    package var overlap: String?
    /// True if the schedule comes from the kind's `Schedules`.
    package var declared: Bool?
    package var paused: Pause?
    /// The newest firing that completed or failed, without its result.
    package var last: ListFirings.Firing?
    package init() {}

    package struct Pause: WireDocument {
        package var at: Instant = .zero
        package var by: String?
        package var reason: String?
        package init() {}
    }
}
