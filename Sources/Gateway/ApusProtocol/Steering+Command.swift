import ApusBase

extension Steering {
    /// A management command for an actor or its run, without options or an author.
    public struct Command: Hashable, Sendable {
        package let actorCommand: ActorCommand

        package init(_ command: ActorCommand) { actorCommand = command }
    }
}

extension Steering.Command {
    /// Continues a run from its point of failure. Steps that have exhausted their retries get new attempts.
    /// If the actor is quarantined, this also releases it and clears its recorded faults.
    public static let recover: Self = Self(.recover)
    /// Allows the code of a parked actor to run again.
    public static let release: Self = Self(.release)
    /// Resumes a paused run. Timers that expired during the pause fire immediately.
    public static let resume: Self = Self(.resume)
    /// Exempts the actor from its kind's retention policy.
    public static let keep: Self = Self(.keep)
    /// Reverts `keep`, so that the retention policy applies to the actor again.
    public static let unkeep: Self = Self(.unkeep)
    /// Immediately retries every step that is waiting for its next attempt.
    public static let retryNow: Self = Self(.retry)
    /// Sends the actor's undelivered messages and calls again, in their order.
    public static let resendUndelivered: Self = Self(.resendUndelivered)
    /// Deletes the actor's undelivered messages and calls.
    public static let discardUndelivered: Self = Self(.discardUndelivered)

    /// Stops running any of the actor's code until the actor is released.
    public static func park(reason: String) -> Self { Self(.park(reason: reason)) }

    /// Pauses the run. Running operations are interrupted, and none start until the run is resumed. The actor
    /// still serves actions and accepts messages.
    public static func pause(reason: String) -> Self { Self(.pause(reason: reason)) }

    /// Cancels the run without deleting the actor. The run's code observes the cancellation.
    /// - Parameter rollback: Whether to run the rollbacks of the run's steps first. `false` discards them.
    public static func cancel(rollback: Bool) -> Self { Self(.cancel(rollback: rollback)) }

    /// Rewinds the run to an operation, and executes that operation and all later ones again.
    /// - Parameters:
    ///   - step: The operation's name, or its path in the history.
    ///   - isPreview: If `true`, only reports which operations would be repeated.
    public static func rewind(to step: String, isPreview: Bool = false) -> Self {
        Self(.rewind(to: step, isPreview: isPreview))
    }

    /// Restarts the run from the beginning. The old history is kept as the previous run.
    /// - Parameter input: The new input, or `nil` to reuse the current input.
    public static func restart(input: Payload? = nil) -> Self { Self(.restart(input: input)) }

    /// Records an owed rollback as done by hand. The command requires a reason.
    /// - Parameter id: The rollback's ID, or `nil` for all that are owed or being retried.
    public static func resolveRollback(_ id: UInt64?) -> Self { Self(.resolveRollback(id)) }

    /// Cancels one of the actor's schedules.
    public static func unschedule(name: String) -> Self { Self(.cancelSchedule(name)) }

    /// Deletes the message with the given ID from a queue, unless the run has already received it.
    public static func cancelMessage(_ id: UInt64, queue: String) -> Self {
        Self(.cancelMessage(id, queue: queue))
    }

    /// Deletes the oldest messages of a queue: up to 10,000, or about 16 MiB. Repeat the command until the
    /// outcome reports no change.
    public static func purge(queue: String) -> Self { Self(.purge(queue: queue)) }

    /// Moves messages from a dead-letter queue back to their original queue.
    /// - Parameters:
    ///   - queue: The name of the dead-letter queue.
    ///   - message: The ID of the message to move. If `nil`, moves a batch of the oldest messages.
    ///   - target: The original queue. Required only if several queues share the dead-letter queue.
    public static func redeliver(queue: String, message: UInt64? = nil, to target: String? = nil) -> Self {
        Self(.redeliver(queue: queue, message: message, to: target, body: nil))
    }

    /// Reads one chunk of a parked actor's stored data.
    package static func readImage(piece: UInt64) -> Self { Self(.readImage(piece: piece)) }

    /// Writes one chunk of the data that replaces a parked or missing actor.
    /// - Parameters:
    ///   - piece: The result of `ActorImage.piece(for:)`.
    ///   - source: The origin of the data, which must be the same for all chunks.
    package static func restore(piece: String, source: String) -> Self {
        Self(.restore(piece: piece, source: source))
    }
}

extension Steering {
    /// Returns the command that fails a retrying step or rollback without further attempts.
    /// - Parameter step: The step's name or path, or a rollback's path. Omit it if only one step is retrying.
    public static func failStep(_ step: String? = nil) -> Steering { Steering(performing: .failStep(step)) }

    /// Returns the command that completes a retrying step or rollback without running its body again.
    /// - Parameters:
    ///   - step: The step's name or path, or a rollback's path. Omit it if only one step is retrying.
    ///   - json: The step's result, or `nil` if the step returns nothing.
    public static func completeStep(_ step: String? = nil, json: Payload? = nil) -> Steering {
        Steering(performing: .completeStep(step, result: json))
    }

    /// Returns the command that makes a consumer abandon a message, and keep it as a dead letter.
    /// - Parameters:
    ///   - id: The message's ID. If `nil`, the command skips only a message that is failing.
    ///   - queue: The message's queue, if the run holds messages of several queues.
    public static func skipMessage(_ id: UInt64? = nil, queue: String? = nil) -> Steering {
        Steering(performing: .skipMessage(id, queue: queue))
    }

    /// Returns the command that moves one dead letter back to its original queue, with a corrected body.
    /// - Parameters:
    ///   - queue: The name of the dead-letter queue.
    ///   - message: The dead letter's ID.
    ///   - target: The original queue. Required only if several queues share the dead-letter queue.
    ///   - json: The new body.
    public static func redeliver(
        queue: String, message: UInt64, to target: String? = nil, json: Payload
    ) -> Steering {
        Steering(performing: .redeliver(queue: queue, message: message, to: target, body: json))
    }

    /// Returns the command that stops a schedule from firing until it is resumed.
    public static func pauseSchedule(name: String) -> Steering { Steering(performing: .pauseSchedule(name)) }

    /// Returns the command that resumes a paused schedule.
    public static func resumeSchedule(name: String) -> Steering {
        Steering(performing: .resumeSchedule(name))
    }

    /// Returns the command that fires a schedule once, now.
    public static func runSchedule(name: String) -> Steering { Steering(performing: .runSchedule(name)) }
}
