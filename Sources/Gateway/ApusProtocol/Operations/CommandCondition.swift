import ApusBase

/// The preconditions of a management command. They are checked in the same turn that applies the command,
/// because the actor may have changed since the operator selected it.
package struct CommandCondition: Hashable, Sendable {
    /// The `run.id` that the actor must still have. The ID changes if the run is restarted or the actor is
    /// recreated.
    package var runID: String?
    /// A filter that the actor must still match.
    package var filter: ActorFilter?
    /// Whether to skip an actor that is exempt from retention.
    package var skipsKept: Bool = false

    package init(run: String? = nil, filter: ActorFilter? = nil, skipsKept: Bool = false) {
        self.runID = run
        self.filter = filter
        self.skipsKept = skipsKept
        self.filter?.fields = []
        if self.filter == ActorFilter() { self.filter = nil }
    }

    init(_ arguments: OperationArguments, skipsKept: Bool = false) throws {
        let run = try arguments.value("ifRun", "the ID of a run") { $0.string?.nonEmpty }
        let query = try arguments.string("ifMatch")
        self.init(
            run: run, filter: try query.map { try ActorSearch(query: $0[...]).filter }, skipsKept: skipsKept)
        guard query == nil || filter != nil else {
            throw ActorError.validation("ifMatch must be a filter such as status=failed", field: "ifMatch")
        }
        // Reject unknown conditions, because ignoring one could change an actor that the caller meant to
        // exclude.
        let known = ["ifRun", "ifMatch", "ifStatus"]
        if let name = try arguments.members().keys.filter({ $0.hasPrefix("if") && !known.contains($0) }).min()
        {
            throw ActorError.validation(
                "unknown condition \"\(name.prefix(40))\"; expected ifRun or ifMatch", field: "body")
        }
    }

    var members: JSONMembers { ["ifRun": runID, "ifMatch": filter.map { ActorSearch($0).query }] }
}

extension OperationDefinition {
    package static let delete: OperationDefinition = .init(
        "delete", "POST /delete", "Delete the actor unless it is kept or has changed",
        example: #"{"ifMatch":"failing=false","includeKept":false}"#, scope: .operate, activation: .wakes,
        repetition: .needsIdentity, reply: .verbatim, label: "destroy", since: .v4
    ) {
        guard try $0.members()["ifStatus"] == nil else {
            throw ActorError.validation(
                "use ifMatch, such as status=failed, instead of ifStatus", field: "ifStatus")
        }
        try $0.rejectIgnoredOptions(of: "delete")
        return .delete(try CommandCondition($0, skipsKept: $0.flag("includeKept") != true))
    }
}

extension OperationArguments {
    /// The members that change the effect of a management command.
    private static let commandOptions: [String] = [
        "preview", "rollback", "includeKept", "message", "input", "ifRun", "ifMatch", "ifStatus",
    ]
    /// The members that change the effect of a built-in operation. They are not read from a query string.
    package static let bodyOptions: [String] =
        commandOptions + MessageMembers.knownNames + ["dryRun", "to", "write"]

    /// A part of a request from which options are not read.
    package enum UnreadPart {
        case query
        case deleteBody
    }

    /// Returns the first name that is or resembles an option, but which the operation would ignore (A81).
    package static func firstIgnoredOption(
        among names: [String], in part: UnreadPart, of definition: OperationDefinition
    ) -> String? {
        let options = definition == .action ? ["timeoutMs", "delayMs", "dedupKey"] : bodyOptions
        // The limit bounds the cost of the spelling check.
        return names.prefix(20).first { name in
            switch (part, name) {
            case (.query, "timeout"): true
            case (.query, "timeoutMs") where definition == .awaitRun: false
            default: Spelling.nearest(to: name, among: options) != nil
            }
        }
    }

    /// Rejects an option that `command` would ignore, so that a request for a preview never changes an actor.
    func rejectIgnoredOptions(of command: String) throws(ActorError) {
        // `CommandCondition` rejects unknown conditions.
        try rejectTypos(
            of: Self.commandOptions.filter { !$0.hasPrefix("if") },
            corrections: ["dryRun": "preview", "dry_run": "preview", "dry-run": "preview"])
        for (option, owner) in [("preview", "rewind"), ("rollback", "cancel")] where command != owner {
            guard try flag(option) == true else { continue }
            throw .validation("\(command) does not support \(option); only \(owner) does", field: option)
        }
    }
}

extension SteeringOutcome {
    package static let kept: SteeringOutcome = .skipped("the actor is kept")

    package static func skipped(_ reason: String) -> Self {
        Self(changed: false, detail: "skipped: " + reason)
    }

    /// Whether the command was not applied because the actor did not meet its conditions.
    public var isSkipped: Bool { !changed && detail.hasPrefix("skipped: ") }
}
