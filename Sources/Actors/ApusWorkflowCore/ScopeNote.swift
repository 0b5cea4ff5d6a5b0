import ApusBase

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
    /// The scope has ended without a result, and its messages wait for its rollbacks.
    case holdsMessages = "(messages)"
    /// The loop has made the work of a finished iteration final.
    case finalIterations = "(final)"
    /// The operation belongs to a model call, which a tool can repeat without harm.
    case repeatable = "(repeatable)"

    fileprivate var component: PathComponent { .name(rawValue) }
}

/// What the code of the current execution has declared a scope to be.
package enum ScopeForm: UInt8, Sendable {
    case plain
    case reversibleAttempt
    /// A branch that runs concurrently with other code of the program.
    case branch
    case deadlineBody
    case stoppableBody
}

extension WorkflowCore {
    package func has(_ note: ScopeNote, at node: Node) -> Bool { index(of: note, at: node) != nil }

    package func form(of scope: Node) -> ScopeForm { items[Int(scope.index)].form }

    /// Returns the nodes at or below `scope` that have a note.
    func nodes(with note: ScopeNote, under scope: Node) -> [Node] {
        guard mayHaveNotes else { return [] }
        var found: [Node] = []
        var unvisited: [Int32] = [scope.index]
        while let index = unvisited.popLast() {
            if has(note, at: node(index)) { found.append(node(index)) }
            unvisited += items[Int(index)].children.values
        }
        return found.sorted { $0.index < $1.index }
    }

    private func index(of note: ScopeNote, at node: Node) -> Int32? {
        guard mayHaveNotes, let child = items[Int(node.index)].children[note.component] else { return nil }
        return items[Int(child)].entry?.operation == .processed ? child : nil
    }

    fileprivate mutating func add(_ note: ScopeNote, to node: Node) -> HistoryEntry? {
        guard items[Int(node.index)].children[note.component] == nil else { return nil }
        // `restore` leaves the branch's time alone, as does a replay, which never visits a note.
        let entry = HistoryEntry(
            sequence: nextSequence, path: HistoryPath(path(of: node).components + [note.component]),
            recordedAt: replayTime(in: branch(of: node)), operation: .processed)
        restore(entry)
        return entry
    }

    fileprivate mutating func remove(_ note: ScopeNote, from node: Node) -> [UInt64] {
        guard let index = index(of: note, at: node) else { return [] }
        items[Int(node.index)].children[note.component] = nil
        var sequences: [UInt64] = []
        remove(index, &sequences)
        return sequences
    }
}

extension RunCore {
    package mutating func setForm(_ form: ScopeForm, of scope: Node) {
        history.items[Int(scope.index)].form = form
    }

    /// Adds a note, and returns the entry to store unless the node has the note already.
    package mutating func add(_ note: ScopeNote, to node: Node) -> HistoryEntry? {
        history.add(note, to: node)
    }

    /// Removes notes, and returns the sequence numbers of the entries to delete.
    package mutating func remove(_ notes: [ScopeNote], from node: Node) -> [UInt64] {
        guard history.mayHaveNotes else { return [] }
        return notes.flatMap { history.remove($0, from: node) }
    }

    /// Removes a note from a scope and from all of its inner scopes.
    package mutating func removeAll(_ note: ScopeNote, under scope: Node) -> [UInt64] {
        history.nodes(with: note, under: scope).flatMap { history.remove(note, from: $0) }
    }

    /// Notes which of the scopes at and around `node` an interruption reverses, and returns the entries to
    /// store. A scope needs its note only once it has a rollback.
    package mutating func noteReversibleScopes(around node: Node) -> [HistoryEntry] {
        var entries: [HistoryEntry?] = []
        var branches: [Node] = []
        var scope: Node = node
        while let parent = history.parent(of: scope) {
            switch history.form(of: scope) {
            case .plain: break
            case .reversibleAttempt: entries.append(history.add(.provisional, to: scope))
            case .branch, .deadlineBody: branches.append(scope)
            case .stoppableBody:
                for branch in branches { entries.append(history.add(.unfinished, to: branch)) }
                branches = []
            }
            scope = parent
        }
        return entries.compactMap { $0 }
    }
}
