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
    /// The rollbacks that a deletion may discard: `.noRollback`, `.abandon` or both.
    package var options: Steering.Options = []

    package init(
        run: String? = nil, filter: ActorFilter? = nil, skipsKept: Bool = false,
        options: Steering.Options = []
    ) {
        self.options = options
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
    }

    var members: JSONMembers { ["ifRun": runID, "ifMatch": filter.map { ActorSearch($0).query }] }

    /// The input of `delete`.
    var deletionDocument: Payload {
        let rollback: Bool? = options.contains(.noRollback) ? false : nil
        let abandon: Bool? = options.contains(.abandon).nilIfFalse
        return .object(members + ["includeKept": !skipsKept, "rollback": rollback, "abandon": abandon])
    }

    fileprivate init(deleting arguments: OperationArguments) throws {
        try self.init(arguments, skipsKept: arguments.flag("includeKept") != true)
        let rollback: Bool? = try arguments.flag("rollback")
        guard rollback != true else {
            throw ActorError.validation(
                "a deletion runs no rollback; cancel the run with a rollback first", field: "rollback")
        }
        if rollback == false { options.insert(.noRollback) }
        if try arguments.flag("abandon") == true { options.insert(.abandon) }
    }
}

extension OperationDefinition {
    package static let delete: OperationDefinition = .init(
        "delete", "POST /delete", "Delete the actor unless it is kept or has changed",
        example: #"{"ifMatch":"failing=false","includeKept":false}"#, scope: .operate, activation: .wakes,
        repetition: .needsIdentity, reply: .verbatim, label: "destroy"
    ) { .delete(try CommandCondition(deleting: $0)) }
}
