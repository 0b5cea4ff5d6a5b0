import ApusBase

/// Compensations, which reverse the effects of a failed run (W50 to W54). Each is a child of its operation.
extension WorkflowCore {
    /// Returns the node of a step's compensation, if it has one.
    package func rollback(of step: Node) -> Node? {
        items[Int(step.index)].children[Self.rollbackComponent].map(node)
    }

    /// Adds a compensation node to a step.
    package mutating func addRollback(to step: Node) -> Node { enter(Self.rollbackComponent, of: step) }

    package static let rollbackComponent = PathComponent.iteration(0)

    /// The pending compensations of a scope, in the order in which their steps have completed. They exclude
    /// the deferred ones, for which a failed scope does not wait.
    package func rollbacks(under scope: Node) -> [Node] {
        rollbacksByAncestor[scope.index]?.compactMap { dueRollbacks[$0].map(node) } ?? []
    }

    /// Whether a compensation has failed or is deferred.
    package var hasFailedRollbacks: Bool { !failedRollbacks.isEmpty }

    /// Whether a compensation in a scope has failed or is deferred.
    package func hasFailedRollbacks(under scope: Node) -> Bool {
        failedRollbacks.contains { ancestors(of: node($0)).contains(scope) }
    }

    /// Returns the next compensation to run. `selection` optionally limits it to these sequence numbers.
    package func lastRollback(under scope: Node, among selection: Set<UInt64>? = nil) -> Node? {
        let last = rollbacksByAncestor[scope.index]?.last { selection?.contains($0) ?? true }
        return last.flatMap { dueRollbacks[$0] }.map(node)
    }

    /// Changes the state of a compensation without affecting the replay, and returns the entry to store.
    /// - Parameters:
    ///   - note: An error or an operator's decision to add to the compensation's attempts.
    ///   - startsOver: Whether the age of the compensation's key counts from `time`.
    mutating func setRollback(
        _ node: Node, to state: RollbackStatus, noting note: FailureRecord?, startsOver: Bool = false,
        at time: UInt64
    ) -> HistoryEntry? {
        guard var entry = entry(at: node),
            case .rollback(_, let attempts, var log, let startedAt) = entry.operation
        else { return nil }
        if let note { log.append(AttemptRecord(startedAt: time, endedAt: time, failure: note.withoutValue)) }
        entry.operation = .rollback(
            state, attempts: attempts, log: log, startedAt: startsOver ? time : startedAt)
        entry.recordedAt = time
        items[Int(node.index)].entry = entry
        indexRollback(entry, node.index)
        return entry
    }

    func belongsToUnfinishedStep(_ rollback: Int32) -> Bool {
        guard let operation = items[Int(items[Int(rollback)].parent)].entry?.operation else { return false }
        // A call in flight is not interrupted. It counts as completed, and its compensation awaits its
        // outcome.
        return operation.kind == .step && operation.isOpen
    }

    /// Returns the branches of a join or race that have pending or deferred compensations.
    package func branchesToCompensate(of fork: Node) -> Set<String> {
        var names: Set<String> = []
        for case (.name(let name), let branch) in items[Int(fork.index)].children
        where needsRollbackCode(branch) {
            names.insert(name)
        }
        return names
    }

    /// Removes a compensation.
    /// - Returns: the sequence numbers of the entries to delete.
    package mutating func removeRollback(_ node: Node) -> [UInt64] {
        let parent = Int(items[Int(node.index)].parent)
        items[parent].children[Self.rollbackComponent] = nil
        var sequences: [UInt64] = []
        remove(node.index, &sequences)
        return sequences
    }

    /// Returns the first retained iteration with a pending compensation.
    package func firstIterationToCompensate(of loop: Node) -> UInt64? {
        guard !dueRollbacks.isEmpty else { return nil }
        return firstIteration(of: loop) { rollbacksByAncestor[$0] != nil }
    }

    /// Returns the iteration at which a replay starts, so that the code registers its compensations again.
    package func firstIterationToReplay(of loop: Node) -> UInt64? {
        needsRollbackCode(loop.index) ? firstIteration(of: loop, where: needsRollbackCode) : nil
    }

    private func firstIteration(of loop: Node, where matches: (Int32) -> Bool) -> UInt64? {
        items[Int(loop.index)].children.compactMap { component, child -> UInt64? in
            guard case .iteration(let number) = component, matches(child) else { return nil }
            return number
        }.min()
    }

    /// Whether a scope contains a compensation that is pending or deferred.
    func needsRollbackCode(_ scope: Int32) -> Bool {
        rollbacksByAncestor[scope] != nil || deferredRollbacks.exist(under: scope)
    }

    /// Returns the retained iterations of a loop whose numbers are below `end`, in their order.
    package func iterations(of loop: Node, before end: UInt64) -> [Node] {
        var found: [(number: UInt64, index: Int32)] = []
        for case (.iteration(let number), let child) in items[Int(loop.index)].children where number < end {
            found.append((number, child))
        }
        return found.sorted { $0.number < $1.number }.map { node($0.index) }
    }

    /// Returns the deferred compensations in a scope, least recently attempted first.
    package func deferredRollbacks(under scope: Node) -> [Node] {
        guard deferredRollbacks.exist(under: scope.index) else { return [] }
        func order(_ node: Node) -> (UInt64, UInt64) {
            (entry(at: node)?.recordedAt ?? 0, sequence(of: node) ?? 0)
        }
        let nodes: [Node] = deferredRollbacks.all.map(node)
        return nodes.filter { scope == .root || ancestors(of: $0).contains(scope) }.sorted {
            order($0) < order($1)
        }
    }

    /// The number of iterations that a loop keeps because they owe a rollback.
    package static let owingIterationsMax: Int = 1_000

    /// Returns the iterations that a loop must not prune: the one whose deferred compensation is being
    /// retried, and with `keepsOwing`, the latest ones that contain a failed compensation.
    func iterationsToKeep(of loop: Node, keepsOwing: Bool) -> Set<UInt64> {
        guard !failedRollbacks.isEmpty else { return [] }
        func iteration(containing rollback: Int32) -> UInt64? {
            var index: Int32 = rollback
            while index > 0, items[Int(index)].parent != loop.index { index = items[Int(index)].parent }
            guard case .iteration(let number) = items[Int(index)].component else { return nil }
            return number
        }
        var numbers: Set<UInt64> = keepsOwing ? Set(failedRollbacks.compactMap(iteration)) : []
        if numbers.count > Self.owingIterationsMax {
            numbers = Set(numbers.sorted().suffix(Self.owingIterationsMax))
        }
        if let number = deferredRollbacks.retried.flatMap(iteration) { numbers.insert(number) }
        return numbers
    }

    /// Returns the iteration that a replay enters after a finished one, or nil if the loop has ended and no
    /// iteration remains. The history has a gap after an iteration that is kept for an owed rollback.
    package func iterationToReplay(after number: UInt64, of loop: Node) -> UInt64? {
        let item: HistoryItem = items[Int(loop.index)]
        guard item.children[.iteration(number + 1)] == nil,
            case .loop(let current, _, let result)? = item.entry?.operation, number < current
        else { return number + 1 }
        let later: [UInt64] = item.children.compactMap { component, child in
            guard case .iteration(let other) = component, other > number else { return nil }
            return needsRollbackCode(child) ? other : nil
        }
        return later.min() ?? (result == nil ? current : nil)
    }

    /// Returns the start time and initial state of the current iteration, to record before the loop advances.
    package func startOfIteration(of loop: Node) -> HistoryOperation? {
        guard let entry = items[Int(loop.index)].entry, case .loop(_, let state, _) = entry.operation else {
            return nil
        }
        return .iteration(startedAt: entry.recordedAt, state: state)
    }

    /// Reenters a finished or current iteration, and restores its start time.
    /// - Returns: the iteration's scope, and its initial state if that is recorded.
    package mutating func reenter(
        iteration number: UInt64, of loop: Node
    ) -> (scope: Node, state: [UInt8]?) {
        let scope = enter(iteration: number, of: loop)
        let loopEntry = items[Int(loop.index)].entry
        if let entry = items[Int(scope.index)].entry,
            case .iteration(let startedAt, let state) = entry.operation
        {
            advancePast(startedAt, at: loop.index)
            restoreInputDigest(from: entry, at: loop.index)
            return (scope, state)
        }
        if let loopEntry, case .loop(number, let state, nil) = loopEntry.operation, number > 0 {
            advancePast(loopEntry, at: loop.index)
            return (scope, state)
        }
        return (scope, nil)
    }

    mutating func indexRollback(_ entry: HistoryEntry, _ index: Int32) {
        guard case .rollback(let state, _, _, _) = entry.operation else { return }
        unindexFailure(index)
        if state.isOwed { failedRollbacks.insert(index) }
        if entry.operation.isDeferredRollback {
            let scopes: [Int32] = scopeIndexes(around: index)
            deferredRollbacks.insert(index, under: scopes)
        }
        switch state {
        case .deferred, .failed, .completed, .uncommitted: unindexRollback(entry.sequence)
        case .started, .retrying:
            dueRollbacks[entry.sequence] = index
            var ancestor = index
            while ancestor > 0 {
                ancestor = items[Int(ancestor)].parent
                rollbacksByAncestor[ancestor, default: SortedSet()].insert(entry.sequence)
            }
        }
    }

    mutating func unindexFailure(_ index: Int32) {
        failedRollbacks.remove(index)
        guard deferredRollbacks.contains(index) else { return }
        let scopes: [Int32] = scopeIndexes(around: index)
        deferredRollbacks.remove(index, under: scopes)
    }

    private func scopeIndexes(around index: Int32) -> [Int32] {
        var scopes: [Int32] = []
        var ancestor: Int32 = index
        while ancestor > 0 {
            ancestor = items[Int(ancestor)].parent
            scopes.append(ancestor)
        }
        return scopes
    }

    mutating func unindexRollback(_ sequence: UInt64) {
        guard var ancestor = dueRollbacks.removeValue(forKey: sequence) else { return }
        while ancestor > 0 {
            ancestor = items[Int(ancestor)].parent
            rollbacksByAncestor[ancestor]?.remove(sequence)
            if rollbacksByAncestor[ancestor]?.isEmpty == true { rollbacksByAncestor[ancestor] = nil }
        }
    }

    /// The scope or operation that directly contains a node; nil for the root.
    package func parent(of node: Node) -> Node? {
        node.index > 0 && isValid(node) ? self.node(items[Int(node.index)].parent) : nil
    }
}
