/// Changes the forms and the notes of a run's scopes.
package enum ScopeNotes {
    package typealias Node = WorkflowCore.Node

    package static func setForm(_ form: ScopeForm, of scope: Node, in core: inout RunCore) {
        core.history.items[Int(scope.index)].form = form
    }

    /// Adds a note, and returns the entry to store unless the node has the note already.
    package static func add(_ note: ScopeNote, to node: Node, in core: inout RunCore) -> HistoryEntry? {
        guard core.history.items[Int(node.index)].children[note.component] == nil else { return nil }
        let path = HistoryPath(core.history.path(of: node).components + [note.component])
        let time: UInt64 = core.history.replayTime(in: core.history.branch(of: node))
        let entry = HistoryEntry(
            sequence: core.history.nextSequence, path: path, recordedAt: time, operation: .processed)
        // `restore` leaves the branch's time alone, as does a replay, which never visits a note.
        core.history.restore(entry)
        return entry
    }

    /// Removes notes, and returns the sequence numbers of the entries to delete.
    package static func remove(_ notes: [ScopeNote], from node: Node, in core: inout RunCore) -> [UInt64] {
        var sequences: [UInt64] = []
        for note in notes where core.history.has(note, at: node) {
            let child: Int32? = core.history.items[Int(node.index)].children.removeValue(
                forKey: note.component)
            if let child { core.history.remove(child, &sequences) }
        }
        return sequences
    }

    /// Removes a note from a scope and from all of its inner scopes.
    package static func removeAll(_ note: ScopeNote, under scope: Node, in core: inout RunCore) -> [UInt64] {
        let noted: [Node] = nodes(with: note, under: scope, in: core.history)
        return noted.flatMap { remove([note], from: $0, in: &core) }
    }

    /// Notes which of the scopes at and around `node` an interruption reverses, and returns the entries to
    /// store. A scope needs its note only once it has a rollback.
    package static func addToReversibleScopes(around node: Node, in core: inout RunCore) -> [HistoryEntry] {
        var entries: [HistoryEntry?] = []
        var branches: [Node] = []
        var scope: Node = node
        while let parent = core.history.parent(of: scope) {
            switch core.history.form(of: scope) {
            case .plain, .stopWait: break
            case .reversibleAttempt: entries.append(add(.provisional, to: scope, in: &core))
            case .deadlineBody: entries.append(add(.undecided, to: scope, in: &core))
            case .branch where core.forks[parent]?.rule == .first:
                entries.append(add(.undecided, to: scope, in: &core))
            case .branch: branches.append(scope)
            case .stoppableBody:
                for branch in branches { entries.append(add(.unfinished, to: branch, in: &core)) }
                branches = []
            }
            scope = parent
        }
        return entries.compactMap { $0 }
    }

    /// Returns the nodes at or below `scope` that have a note.
    static func nodes(with note: ScopeNote, under scope: Node, in history: WorkflowCore) -> [Node] {
        guard history.mayHaveNotes else { return [] }
        var found: [Node] = []
        var unvisited: [Int32] = [scope.index]
        while let index = unvisited.popLast() {
            if history.has(note, at: history.node(index)) { found.append(history.node(index)) }
            unvisited += history.items[Int(index)].children.values
        }
        return found.sorted { $0.index < $1.index }
    }
}
