import ApusBase

/// A management command, with one case for each operation.
///
/// Give a new command a case here, a definition, and a public factory on `Steering`.
package enum ActorCommand: Hashable, Sendable {
    case pause(reason: String)
    case resume
    /// Cancels the run. If `rollback` is nil, the request has made no choice, and discards no rollback.
    case cancel(rollback: Bool?)
    case recover
    case retry
    case rewind(to: String, isPreview: Bool)
    case restart(input: Payload?)
    /// Fails a step. The value is its name or path, or nil for the only step that is being retried.
    case failStep(String?)
    case completeStep(String?, result: Payload?)
    /// Records an owed rollback as done by hand, or all of them if the ID is nil.
    case resolveRollback(UInt64?)

    /// Abandons the loop iteration that holds a message. A nil value matches every held message.
    case skipMessage(UInt64?, queue: String?)
    case cancelMessage(UInt64, queue: String)
    case purge(queue: String)
    /// Moves dead letters back. `body` replaces the JSON of `message`.
    case redeliver(queue: String, message: UInt64?, to: String?, body: Payload?)
    case resendUndelivered
    case discardUndelivered

    case cancelSchedule(String)
    case pauseSchedule(String)
    case resumeSchedule(String)
    case runSchedule(String)
    /// Fires a past time of a recurring schedule.
    case runMissedTime(String, Timestamp)

    case park(reason: String)
    case release
    case keep
    case unkeep
    case readImage(piece: UInt64)
    case restore(piece: String, source: String)

    /// The command's name and its own JSON arguments.
    var encoding: (name: String, members: JSONMembers) {
        switch self {
        case .pause: ("pause", [:])
        case .resume: ("resume", [:])
        case .cancel(let rollback): ("cancel", ["rollback": rollback])
        case .recover: ("recover", [:])
        case .retry: ("retry", [:])
        case .rewind(let step, _): ("rewind", ["step": step])
        case .restart(let input): ("restart", ["input": input.map { JSONValue.encoded($0.bytes) }])
        case .failStep(let step): ("fail-step", ["step": step])
        case .completeStep(let step, let result):
            ("complete-step", ["step": step, "result": result?.verbatim])
        case .resolveRollback(let id?): ("resolve-rollback", ["id": id])
        case .resolveRollback(nil): ("resolve-rollback", ["all": true])
        case .skipMessage(let message, let queue): ("skip-message", ["queue": queue, "message": message])
        case .cancelMessage(let message, let queue): ("cancel-message", ["queue": queue, "message": message])
        case .purge(let queue): ("purge-queue", ["queue": queue])
        case .redeliver(let queue, let id, let to, let body?):
            ("redeliver-corrected", ["queue": queue, "message": id, "to": to, "body": body.verbatim])
        case .redeliver(let queue, let id, let to, nil):
            ("redeliver", ["queue": queue, "message": id, "to": to])
        case .resendUndelivered: ("resend-undelivered", [:])
        case .discardUndelivered: ("discard-undelivered", [:])
        case .cancelSchedule(let name): ("unschedule", ["schedule": name])
        case .pauseSchedule(let name): ("pause-schedule", ["schedule": name])
        case .resumeSchedule(let name): ("resume-schedule", ["schedule": name])
        case .runSchedule(let name): ("run-schedule", ["schedule": name])
        case .runMissedTime(let name, let time):
            ("run-missed-time", ["schedule": name, "for": time.rawValue.instant])
        case .park: ("park", [:])
        case .release: ("release", [:])
        case .keep: ("keep", [:])
        case .unkeep: ("unkeep", [:])
        case .readImage(let piece): ("read-image", ["piece": "\(piece)"])
        case .restore(let piece, let source): ("restore", ["piece": piece, "source": source])
        }
    }

    package var supportedOptions: Steering.Options {
        switch self {
        case .restart, .rewind: [.preview, .rollback, .abandon, .redeliverMessages, .discardMessages]
        case .redeliver, .skipMessage: [.preview, .abandon]
        case .recover: [.preview, .acceptInputs]
        case .cancel, .failStep, .completeStep, .resolveRollback, .cancelMessage, .purge, .discardUndelivered,
            .cancelSchedule, .restore:
            .preview
        case .resendUndelivered, .runSchedule, .runMissedTime: .repeatChanges
        case .pause, .resume, .retry, .pauseSchedule, .resumeSchedule, .park, .release, .keep, .unkeep,
            .readImage:
            []
        }
    }

    /// Whether the command reads `Steering.repeats`.
    package var acceptsRepeats: Bool {
        switch self {
        case .recover, .rewind, .restart, .redeliver, .skipMessage, .completeStep, .restore: true
        default: false
        }
    }

    /// The run statuses to which a bulk command applies by default. An empty list stands for all.
    var usualStatuses: [String] {
        switch self {
        case .pause: ActorFilter.going + ["rollingBack"]
        case .resume: ["paused"]
        case .cancel: ActorFilter.going + ["rollingBack", "paused", "stalled"]
        case .recover: ["failed", "stalled", "quarantined"]
        case .retry: ["retrying", "rollingBack"]
        case .rewind: ActorFilter.going + ["failed", "stalled", "paused"]
        case .restart: ActorFilter.going + ["failed", "stalled", "paused", "cancelled"]
        case .failStep, .completeStep: ["retrying"]
        case .skipMessage: ["retrying", "quarantined"]
        case .redeliver: ActorFilter.going + ["paused"]
        case .release: ["parked", "quarantined"]
        case .resolveRollback, .cancelMessage, .purge, .resendUndelivered, .discardUndelivered,
            .cancelSchedule, .pauseSchedule, .resumeSchedule, .runSchedule, .runMissedTime, .park, .keep,
            .unkeep, .readImage,
            .restore:
            []
        }
    }
}
