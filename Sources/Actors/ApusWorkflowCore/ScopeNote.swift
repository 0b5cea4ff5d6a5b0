/// A fact about a scope or an operation, which the history stores as a hidden entry below it.
///
/// The entry has the encoding of `HistoryOperation.processed`, and the note is its reserved name. Release
/// 0.11 ignores such entries, so they need no format version.
package enum ScopeNote: String, Sendable {
    /// The scope's work is reversed or owed unless the scope gives a result. It is on an
    /// `attempt(rollback: true)`, and on a failed branch whose fork continues.
    case provisional = "(provisional)"
    /// The branch is unfinished, so the stop of an enclosing `run(until:)` reverses it.
    case unfinished = "(unfinished)"
    /// The branch belongs to a race or a deadline that has not ended, so a stop or a destruction reverses it.
    case undecided = "(undecided)"
    /// The scope has ended without a result, and its messages wait for its rollbacks.
    case holdsMessages = "(messages)"
    /// The loop has made the work of a finished iteration final.
    case finalIterations = "(final)"
    /// The operation belongs to a model call, which a tool can repeat without harm.
    case repeatable = "(repeatable)"

    var component: PathComponent { .name(rawValue) }
}

/// What the code of the current execution has declared a scope to be.
package enum ScopeForm: UInt8, Sendable {
    case plain
    case reversibleAttempt
    /// A branch that runs concurrently with other code of the program.
    case branch
    case deadlineBody
    case stoppableBody
    /// The branch of `run(until:)` that waits for the stop message.
    case stopWait
}

extension WorkflowCore {
    package func has(_ note: ScopeNote, at node: Node) -> Bool {
        guard mayHaveNotes, let child = items[Int(node.index)].children[note.component] else { return false }
        return items[Int(child)].entry?.operation == .processed
    }

    package func form(of scope: Node) -> ScopeForm { items[Int(scope.index)].form }
}
