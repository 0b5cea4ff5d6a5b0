import ApusBase

extension Steering {
    static let definitions: [OperationDefinition] = [
        define("pause", "Pause the run", #"{"reason":"outage"}"#) { .pause(reason: try reason($0)) },
        define("resume", "Resume a paused run") { _ in .resume },
        cancel,
        define("recover", "Continue a failed run", repetition: .needsIdentity) { _ in .recover },
        define("retry", "Start the next attempts now", repetition: .needsIdentity) { _ in .retryNow },
        define("rewind", "Rewind the run", #"{"step":"charge","preview":false}"#, repetition: .needsIdentity)
        {
            let step = try $0.name("step", of: "an operation in the run's history")
            return .rewind(step: step, isPreview: try $0.flag("preview") ?? false)
        },
        define("restart", "Restart the run", #"{"input":1}"#, repetition: .needsIdentity) {
            .restart(input: try $0.member("input"))
        },
        define("park", "Stop running the actor's code", #"{"reason":"bug"}"#) {
            .park(reason: try reason($0))
        },
        define("release", "Release a parked actor") { _ in .release },
        define("keep", "Exempt the actor from retention") { _ in .keep },
        define("unkeep", "End the exemption from retention") { _ in .unkeep },
        define("unschedule", "Cancel a schedule", #"{"schedule":"daily"}"#) {
            .unschedule(name: try $0.name("schedule", of: "one of the actor's schedules"))
        },
        define("cancel-message", "Delete a queued message", #"{"queue":"orders","message":1}"#) {
            guard let message = try $0.integer("message"), message != Command.allMessages else {
                throw ActorError.validation(
                    "\"message\" must be the numeric ID of a queued message", field: "message")
            }
            return .cancelMessage(message, queue: try queue($0))
        },
        define(
            "purge-queue", "Delete the oldest messages of a queue", #"{"queue":"orders"}"#,
            repetition: .needsIdentity, since: .v7
        ) { .purge(queue: try queue($0)) },
        define(
            "redeliver", "Move dead letters back", #"{"queue":"failed","message":1,"to":"orders"}"#,
            repetition: .needsIdentity
        ) { try .redeliver(queue: queue($0), message: $0.integer("message"), to: $0.string("to")) },
        define("resend-undelivered", "Resend undelivered messages", repetition: .needsIdentity, since: .v6) {
            _ in .resendUndelivered
        },
        define("discard-undelivered", "Delete undelivered messages", repetition: .needsIdentity, since: .v6) {
            _ in .discardUndelivered
        },
        define("read-image", "Read a chunk of a parked actor", #"{"piece":"0"}"#, hasRoute: false) {
            .readImage(piece: try $0.string("piece").flatMap { UInt64($0) } ?? 0)
        },
        define(
            "restore", "Restore a chunk of a parked actor", #"{"piece":"AQ==","source":"backup"}"#,
            repetition: .needsIdentity, hasRoute: false
        ) { try .restore(piece: $0.string("piece") ?? "", source: $0.string("source") ?? "") },
    ]

    static let cancel: OperationDefinition = define(
        "cancel", "Cancel the run", #"{"rollback":false}"#, scope: .cancel
    ) { .cancel(rollback: try $0.flag("rollback") ?? false) }

    package var definition: OperationDefinition { .named(action: action) ?? .destroy }

    /// The command's name and its command-specific JSON arguments.
    var encoding: (name: String, members: JSONMembers) {
        switch command {
        case .recover, .release, .keep, .unkeep, .resume: ("\(command)", [:])
        case .park: ("park", [:])
        case .pause: ("pause", [:])
        case .retryNow: ("retry", [:])
        case .cancel(let rollback): ("cancel", ["rollback": rollback.nilIfFalse])
        case .rewind(let step, let isPreview): ("rewind", ["step": step, "preview": isPreview.nilIfFalse])
        case .restart(let input): ("restart", ["input": input.map { JSONValue.encoded($0.bytes) }])
        case .unschedule(let name): ("unschedule", ["schedule": name])
        case .resendUndelivered: ("resend-undelivered", [:])
        case .discardUndelivered: ("discard-undelivered", [:])
        case .cancelMessage(Command.allMessages, let queue): ("purge-queue", ["queue": queue])
        case .cancelMessage(let message, let queue): ("cancel-message", ["queue": queue, "message": message])
        case .redeliver(let queue, let id, let to): ("redeliver", ["queue": queue, "message": id, "to": to])
        case .readImage(let piece): ("read-image", ["piece": "\(piece)"])
        case .restore(let piece, let source): ("restore", ["piece": piece, "source": source])
        }
    }

    private static func define(
        _ name: String, _ summary: String, _ example: String = #"{"by":"ada"}"#,
        scope: AccessScopes = .operate,
        repetition: OperationDefinition.Idempotency = .idempotent, hasRoute: Bool = true,
        since: FormatVersion = .v1,
        _ command: @escaping @Sendable (OperationArguments) throws -> Command
    ) -> OperationDefinition {
        OperationDefinition(
            name, hasRoute ? "POST /" + name : nil, summary, example: example, scope: scope,
            activation: .wakes,
            repetition: repetition, reply: .verbatim, label: name, since: since
        ) { arguments in
            // Reject invalid members even if this command does not use them. An older node that fails to
            // parse any member forwards the command as an ordinary action, without checking its scope.
            _ = try ["reason", "step", "schedule", "queue", "to", "piece", "source"].map(arguments.string)
            _ = try (["rollback", "preview"].map(arguments.flag), arguments.integer("message"))
            arguments.readNames = []
            var steering = try Steering(command(arguments), by: arguments.string("by") ?? "")
            let statuses = try arguments.value("ifStatus", "an array of run statuses") {
                $0.strings.flatMap { $0.allSatisfy(ActorFilter.statusNames.contains) ? Set($0) : nil }
            }
            steering.ifStatus = statuses?.sorted() ?? []
            steering.condition = try CommandCondition(arguments)
            return .steer(steering)
        }
    }

    private static func reason(_ input: OperationArguments) throws -> String {
        try input.string("reason") ?? ""
    }

    private static func queue(_ input: OperationArguments) throws -> String {
        try input.name("queue", of: "one of the actor's queues")
    }
}
