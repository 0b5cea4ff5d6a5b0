import ApusBase

extension Steering {
    static let definitions: [OperationDefinition] =
        commandDefinitions + settlementDefinitions + scheduleDefinitions

    private static let commandDefinitions: [OperationDefinition] = [
        define("pause", "Pause the run", #"{"reason":"outage"}"#) { .pause(reason: try reason($0)) },
        define("resume", "Resume a paused run") { _ in .resume },
        cancel,
        define("recover", "Continue a failed run", repetition: .needsIdentity) { _ in .recover },
        define("retry", "Start the next attempts now", repetition: .needsIdentity) { _ in .retry },
        define("rewind", "Rewind the run", #"{"step":"charge","preview":false}"#, repetition: .needsIdentity)
        {
            let step = try $0.name("step", of: "an operation in the run's history")
            return .rewind(to: step, isPreview: try $0.flag("preview") ?? false)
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
            .cancelSchedule(try schedule($0))
        },
        define("cancel-message", "Delete a queued message", #"{"queue":"orders","message":1}"#) {
            guard let message = try $0.integer("message") else {
                throw ActorError.validation(
                    "\"message\" must be the numeric ID of a queued message", field: "message")
            }
            return .cancelMessage(message, queue: try queue($0))
        },
        define(
            "purge-queue", "Delete the oldest messages of a queue", #"{"queue":"orders"}"#,
            repetition: .needsIdentity
        ) { .purge(queue: try queue($0)) },
        define(
            "redeliver", "Move dead letters back", #"{"queue":"failed","message":1,"to":"orders"}"#,
            repetition: .needsIdentity, redelivery),
        // An older node would ignore `body`, so the CLI and other nodes send a correction under this name.
        define(
            "redeliver-corrected", "Move a dead letter back with another body",
            #"{"queue":"failed","message":1,"to":"orders","body":1}"#, repetition: .needsIdentity,
            redelivery),
        define(
            "resend-undelivered", "Resend undelivered messages", repetition: .needsIdentity
        ) {
            _ in .resendUndelivered
        },
        define(
            "discard-undelivered", "Delete undelivered messages", repetition: .needsIdentity
        ) {
            _ in .discardUndelivered
        },
        define(
            "resolve-rollback", "Record an owed rollback as done by hand", #"{"id":1,"reason":"refunded"}"#,
            repetition: .needsIdentity
        ) {
            let id: UInt64? = try $0.integer("id")
            let selectsAll: Bool = try $0.flag("all") ?? false
            guard selectsAll == (id == nil) else {
                throw ActorError.validation(
                    "pass either the \"id\" of an owed rollback, or \"all\": true", field: "id")
            }
            return .resolveRollback(id)
        },
        define("read-image", "Read a chunk of a parked actor", #"{"piece":"0"}"#, hasRoute: false) {
            .readImage(piece: try $0.string("piece").flatMap { UInt64($0) } ?? 0)
        },
        define(
            "restore", "Restore a chunk of a parked actor", #"{"piece":"AQ==","source":"backup"}"#,
            repetition: .needsIdentity, hasRoute: false
        ) { try .restore(piece: $0.string("piece") ?? "", source: $0.string("source") ?? "") },
    ]

    private static let settlementDefinitions: [OperationDefinition] = [
        define(
            "fail-step", "Fail a retrying step, or an operation in doubt", #"{"step":"charge"}"#,
            repetition: .needsIdentity
        ) { .failStep(try $0.string("step")) },
        define(
            "complete-step", "Complete a retrying or failed step, or an operation in doubt",
            #"{"step":"charge","result":1}"#,
            repetition: .needsIdentity
        ) { try .completeStep($0.string("step"), result: $0.member("result")) },
        define(
            "skip-message", "Skip the message that a consumer holds", #"{"queue":"orders","message":1}"#,
            repetition: .needsIdentity
        ) { try .skipMessage($0.integer("message"), queue: $0.string("queue")) },
    ]

    private static let scheduleDefinitions: [OperationDefinition] = [
        define("pause-schedule", "Pause a schedule", #"{"schedule":"daily"}"#) {
            .pauseSchedule(try schedule($0))
        },
        define(
            "resume-schedule", "Resume a paused schedule", #"{"schedule":"daily"}"#
        ) {
            .resumeSchedule(try schedule($0))
        },
        define(
            "run-schedule", "Fire a schedule now", #"{"schedule":"daily"}"#, repetition: .needsIdentity
        ) { .runSchedule(try schedule($0)) },
        // This is a separate operation, because an older node would ignore `for` and fire the present time.
        define(
            "run-missed-time", "Fire a schedule for a past time",
            #"{"schedule":"daily","for":"2027-01-31T23:59:00Z"}"#, repetition: .needsIdentity,
            since: .missedTimeFirings
        ) { input in
            let expected: String = "a time such as 2027-01-31T23:59:00Z"
            let time: Instant? = try input.value("for", expected) { $0.string.flatMap { Instant($0) } }
            guard let time else { throw ActorError.validation("for must be \(expected)", field: "for") }
            return .runMissedTime(try schedule(input), Timestamp(rawValue: time.micros))
        },
    ]

    package static let cancel: OperationDefinition = define(
        "cancel", "Cancel the run", #"{"rollback":false}"#, scope: .cancel
    ) { .cancel(rollback: try $0.flag("rollback")) }

    package var definition: OperationDefinition { .named(action: action) ?? .destroy }

    /// The value that encodes `true` for an option that an older node must not ignore. Such a node rejects a
    /// string in `preview` or `rollback`, but can perform a command whose flag it does not know.
    private static let requiredOption: String = "required"
    private static let discardChoice: String = "discard"

    var optionMembers: JSONMembers {
        var members: JSONMembers = [
            "abandon": options.contains(.abandon).nilIfFalse,
            "acceptInputs": options.contains(.acceptInputs).nilIfFalse,
            "repeat": repeats.nonEmpty,
            "repeatChanges": options.contains(.repeatChanges).nilIfFalse,
        ]
        if options.contains(.redeliverMessages) { members = members + ["messages": "redeliver"] }
        if options.contains(.discardMessages) {
            // A node of 0.11 would ignore `messages`, and redeliver. It rejects a text in `message`.
            members = members + ["messages": Self.discardChoice, "message": Self.discardChoice]
        }
        if options.contains(.rollback) { members = members + ["rollback": Self.requiredOption] }
        if case .rewind = actorCommand { return ["preview": isPreview.nilIfFalse] + members }
        return options.contains(.preview) ? members + ["preview": Self.requiredOption] : members
    }

    /// Reads the supported options that are not a part of `actorCommand`.
    private mutating func readOptions(_ arguments: OperationArguments) throws {
        let names: KeyValuePairs<String, Options> = [
            "preview": .preview, "rollback": .rollback, "abandon": .abandon, "acceptInputs": .acceptInputs,
            "repeatChanges": .repeatChanges,
        ]
        for (name, option) in names where actorCommand.supportedOptions.contains(option) {
            if arguments.readNames?.contains(name) == true { continue }
            let isRequired: Bool = try arguments.member(name)?.string == Self.requiredOption
            if try isRequired || arguments.flag(name) == true { options.insert(option) }
        }
        if actorCommand.supportedOptions.contains(.discardMessages) { try readMessageChoice(arguments) }
        if actorCommand.acceptsRepeats {
            repeats = try arguments.value("repeat", "an array of operation names") { $0.strings } ?? []
        }
        if reason.isEmpty { givenReason = try Self.reason(arguments) }
    }

    private mutating func readMessageChoice(_ arguments: OperationArguments) throws {
        let choices: [String: Options] = ["redeliver": .redeliverMessages, "discard": .discardMessages]
        let choice: Options? = try arguments.value("messages", "\"redeliver\" or \"discard\"") {
            $0.string.flatMap { choices[$0] }
        }
        options.formUnion(choice ?? [])
        if choice == .discardMessages { _ = try arguments.member("message") }
    }

    private static func define(
        _ name: String, _ summary: String, _ example: String = #"{"by":"ada"}"#,
        scope: AccessScopes = .operate,
        repetition: OperationDefinition.Idempotency = .idempotent, hasRoute: Bool = true,
        since: FormatFeature? = nil,
        _ command: @escaping @Sendable (OperationArguments) throws -> ActorCommand
    ) -> OperationDefinition {
        OperationDefinition(
            name, hasRoute ? "POST /" + name : nil, summary, example: example, scope: scope,
            activation: .wakes,
            repetition: repetition, reply: .verbatim, label: name, since: since
        ) { arguments in
            // Reject invalid members even if this command does not use them. An older node that fails to
            // parse any member forwards the command as an ordinary action, without checking its scope.
            _ = try ["reason", "step", "schedule", "queue", "to", "piece", "source"].map(arguments.string)
            if try arguments.member("message")?.string != discardChoice {
                _ = try arguments.integer("message")
            }
            for flag in ["rollback", "preview"] where try arguments.member(flag)?.string != requiredOption {
                _ = try arguments.flag(flag)
            }
            arguments.readNames = []
            var steering = Steering(performing: try command(arguments))
            steering.by = try arguments.string("by") ?? ""
            try steering.readOptions(arguments)
            let statuses = try arguments.value("ifStatus", "an array of run statuses") {
                $0.strings.flatMap { $0.allSatisfy(ActorFilter.statusNames.contains) ? Set($0) : nil }
            }
            steering.ifStatus = statuses?.sorted() ?? []
            steering.condition = try CommandCondition(arguments)
            return .steer(steering)
        }
    }

    private static func redelivery(_ input: OperationArguments) throws -> ActorCommand {
        let source: String = try queue(input)
        let message: UInt64? = try input.integer("message")
        let target: String? = try input.string("to")
        let body: Payload? = try input.member("body")
        if body != nil, message == nil {
            throw ActorError.validation("\"body\" needs the ID of one \"message\"", field: "message")
        }
        return .redeliver(queue: source, message: message, to: target, body: body)
    }

    private static func schedule(_ input: OperationArguments) throws -> String {
        try input.name("schedule", of: "one of the actor's schedules")
    }

    private static func reason(_ input: OperationArguments) throws -> String {
        try input.string("reason") ?? ""
    }

    private static func queue(_ input: OperationArguments) throws -> String {
        try input.name("queue", of: "one of the actor's queues")
    }
}
