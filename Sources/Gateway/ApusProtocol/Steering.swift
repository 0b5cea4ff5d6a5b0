import ApusBase

/// A management command for an actor or its run, such as pausing, cancelling or recovering it.
///
/// ```swift
/// let command = Steering(.pause(reason: "the payment provider is down"), by: "alice")
/// ```
///
/// If the command does not apply, nothing changes, and its `SteeringOutcome` gives the reason.
public struct Steering: Hashable, Sendable {
    /// Modifies a management command. A command rejects an option that it does not support.
    public struct Options: OptionSet, Hashable, Sendable {
        /// The bits of the options.
        public let rawValue: UInt8

        /// Creates options from their bits.
        public init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Describes the effect of a command without applying it.
        public static let preview: Options = Options(rawValue: 1)
        /// Makes `restart` or `rewind` first reverse the work that it repeats, and return its messages.
        public static let rollback: Options = Options(rawValue: 2)
        /// Allows `restart`, `rewind` or `redeliver` to repeat work whose rollback is owed, and a deletion
        /// to discard the rollbacks that are owed or due.
        public static let abandon: Options = Options(rawValue: 4)
        /// Makes `recover` continue a run that a changed step input has stalled, with its recorded inputs.
        public static let acceptInputs: Options = Options(rawValue: 8)
        /// Lets a deletion discard the rollbacks of an unfinished run, whose work then stays in effect.
        public static let noRollback: Options = Options(rawValue: 16)
        /// Makes `restart` or `rewind` deliver the messages again that the run has already used.
        public static let redeliverMessages: Options = Options(rawValue: 32)
        /// Makes `restart` or `rewind` continue without the messages that the run has already used.
        public static let discardMessages: Options = Options(rawValue: 128)
        /// Lets `resendUndelivered` or `runSchedule` execute an action again that failed after a change.
        public static let repeatChanges: Options = Options(rawValue: 64)
    }

    package var actorCommand: ActorCommand
    /// The command to execute.
    public var command: Command {
        get { Command(actorCommand) }
        set { actorCommand = newValue.actorCommand }
    }
    /// The name of the sender, which is recorded with the command and can be empty. If authentication is
    /// enabled, the node records the name of the sender's token instead.
    public var by: String
    /// Restricts the command to runs with one of these statuses. If empty, any status is allowed.
    public var ifStatus: [String] = []
    package var condition: CommandCondition = CommandCondition()
    /// The options of the command.
    public var options: Options = []
    /// The names or paths of the operations that the command may repeat, although they may have taken effect
    /// and are not reversed. `*` accepts all of them.
    public var repeats: [String] = []
    /// The reason for a command whose case has no such parameter.
    package var givenReason: String = ""

    package init(performing command: ActorCommand, options: Options = []) {
        actorCommand = command
        by = ""
        self.options = options
    }

    /// Creates a request for `command`. `by` names the caller who issues it.
    public init(_ command: Command, by: String = "") {
        actorCommand = command.actorCommand
        self.by = by
    }

    /// Creates a request for `command` with options, and with a reason for the run's history.
    public init(_ command: Command, options: Options, reason: String = "", by: String = "") {
        self = Steering(command).with(options: options, reason: reason, by: by)
    }

    /// Returns the command with further options, and with a reason and an author unless they are empty.
    package func with(
        options: Options, repeating names: [String] = [], reason: String = "", by: String = ""
    ) -> Steering {
        var steering: Steering = self
        steering.repeats += names
        steering.options.formUnion(options)
        if !reason.isEmpty { steering.givenReason = reason }
        if !by.isEmpty { steering.by = by }
        return options.contains(.preview) ? steering.asPreview : steering
    }

    package var asPreview: Steering {
        var preview: Steering = self
        // Earlier releases support this preview, as a part of the command.
        if case .rewind(let step, _) = actorCommand {
            preview.actorCommand = .rewind(to: step, isPreview: true)
            preview.options.remove(.preview)
        } else {
            preview.options.insert(.preview)
        }
        return preview
    }
}

extension Steering {
    /// Whether repeating the command has no further effect.
    public var isIdempotent: Bool {
        if isPreview { return true }
        if case .redeliver(_, let message, _, _) = actorCommand { return message != nil }
        return definition.idempotency == .idempotent
    }

    package var isPreview: Bool {
        if case .rewind(_, isPreview: true) = actorCommand { return true }
        return options.contains(.preview)
    }

    /// Like `usualStatuses`, except that a run in any status can owe a rollback that `recover` retries.
    package func usualStatuses(with filter: ActorFilter) -> [String] {
        let selectsOwed: Bool = (try? filter.attentionReason()) == .owedRollback
        // Another branch can determine the status of a run that has an operation in doubt.
        let selectsDoubts: Bool = filter.errorType == ProblemReason.doubtErrorType
        switch actorCommand {
        case .recover where selectsOwed || selectsDoubts: return []
        case .completeStep where selectsDoubts, .failStep where selectsDoubts: return []
        default: return usualStatuses
        }
    }

    /// The run statuses that a bulk command selects if its filter has no status. An empty list selects all
    /// statuses.
    public var usualStatuses: [String] {
        guard actorCommand == .recover else { return actorCommand.usualStatuses }
        if options.contains(.acceptInputs) { return ["stalled"] }
        return actorCommand.usualStatuses + (repeats.isEmpty ? [] : ActorFilter.going)
    }

    /// The statuses of the runs that a bulk command lists if its filter has no status.
    ///
    /// A run that retries its rollbacks is listed as `rollingBack`. Its actor then compares the status of its
    /// workflow with `usualStatuses`.
    package func listedStatuses(with filter: ActorFilter) -> [String] {
        let usual: [String] = usualStatuses(with: filter)
        let canBeHidden: Bool = usual.contains("running") || usual.contains("paused")
        return canBeHidden && !usual.contains("rollingBack") ? usual + ["rollingBack"] : usual
    }

    /// Returns a copy of the command that applies only if the run still has the ID `run` and matches
    /// `filter`. A run can change between being listed and receiving the command.
    package func limited(to filter: ActorFilter, run: String?) -> Steering {
        var (limited, filter) = (self, filter)
        if filter.statuses.isEmpty { filter.statuses = Set(usualStatuses(with: filter)) }
        // Also set `ifStatus`, because nodes of earlier releases ignore `condition`.
        if ifStatus.isEmpty {
            limited.ifStatus = ActorFilter.statuses(equivalentTo: filter.statuses).sorted()
        }
        limited.condition = CommandCondition(run: run, filter: filter)
        return limited
    }

    /// The names of the commands that have an HTTP route.
    public static let names: [String] = definitions.filter { $0.route != nil }.map(\.name).sorted()

    /// The command's name in paths and documents.
    public var name: String { actorCommand.encoding.name }

    /// The reserved action name, `apus:NAME`, under which clients send the command.
    public var action: String { "apus:" + name }

    /// The reason given for the command, or an empty string.
    public var reason: String {
        switch actorCommand {
        case .park(let reason), .pause(let reason): reason.nonEmpty ?? givenReason
        default: givenReason
        }
    }

    /// Parses a command. Returns `nil` if the name is unknown.
    /// - Parameters:
    ///   - name: The command's name, such as `pause`.
    ///   - document: `null`, or a JSON object with any of `by`, `reason`, `rollback`, `step`, `preview`,
    ///     `schedule`, `queue`, `message`, `to`, `input`, `abandon`, `acceptInputs`, `repeat`, `messages`,
    ///     `id`, `all` and `ifStatus`.
    /// - Throws: A validation error if an argument is missing or has the wrong type.
    public init?(name: String, document: Payload) throws(ActorError) {
        let definition = Self.definitions.first { $0.name == name }
        guard case .steer(let parsed)? = try definition?.parse(OperationArguments(document)) else {
            return nil
        }
        self = parsed
    }

    /// The command's arguments, in the JSON form that `init(name:document:)` parses.
    public var document: Payload {
        .object(
            ["by": by.nonEmpty, "reason": reason.nonEmpty, "ifStatus": ifStatus.nonEmpty]
                + actorCommand.encoding.members + optionMembers + condition.members)
    }
}

extension Steering {
    /// The limits of one purge command, which keep the actor's thread responsive.
    package static let purgeCountMax: Int = 10_000
    package static let purgeBytesMax: Int = 16 << 20

    /// The prefix of an actor's park reason while the actor is being restored. `restoredPrefix` replaces it
    /// after the last chunk is written.
    package static let restoringPrefix = "its restore has not ended: "
    /// Replaces `restoringPrefix` if the actor keeps its run.
    package static let restoringDataPrefix: String = restoringPrefix + "data of "
    package static let restoredPrefix = "it is restored and not released: "
}
