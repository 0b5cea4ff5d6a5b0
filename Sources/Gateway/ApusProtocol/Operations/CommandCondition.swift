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
    }

    var members: JSONMembers { ["ifRun": runID, "ifMatch": filter.map { ActorSearch($0).query }] }
}

extension OperationDefinition {
    package static let delete: OperationDefinition = .init(
        "delete", "POST /delete", "Delete the actor unless it is kept or has changed",
        example: #"{"ifMatch":"failing=false","includeKept":false}"#, scope: .operate, activation: .wakes,
        repetition: .needsIdentity, reply: .verbatim, label: "destroy"
    ) { .delete(try CommandCondition($0, skipsKept: $0.flag("includeKept") != true)) }
}
