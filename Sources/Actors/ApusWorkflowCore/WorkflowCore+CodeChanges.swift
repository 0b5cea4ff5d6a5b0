/// Support for replaying a history that an earlier version of the workflow recorded.
extension WorkflowCore {
    /// Returns whether the run passed this point under older code that had no operation with this name.
    package func hasPassed(_ name: String, in scope: Node) -> Bool {
        let item = items[Int(scope.index)]
        return item.children[.name(name)] == nil
            && (item.unvisitedChildCount > 0 || isReplayOnly(scope) || hasEnded(scope))
    }

    /// Returns whether a recorded operation is unfinished, and the last one in a scope that has not ended.
    func isInProgress(_ name: String, in scope: Node) -> Bool {
        items[Int(scope.index)].unvisitedChildCount == 1 && !hasEnded(scope)
            && node(named: name, in: scope).map { recordedOperation(at: $0)?.isOpen ?? true } == true
    }

    /// Returns whether the history records the end of a scope or of an enclosing scope.
    func hasEnded(_ scope: Node) -> Bool {
        var index = Int(scope.index)
        while index > 0 {
            let item = items[index]
            let parent = Int(items[index].parent)
            switch (item.component, items[parent].entry?.operation) {
            case (.iteration(let number), .loop(let current, _, let result)?):
                if number < current || result != nil { return true }
            case (_, .join?), (_, .race?): return true
            default: break
            }
            if case .attempt = item.entry?.operation { return true }
            index = parent
        }
        return false
    }

    /// Throws if the code has skipped a `version` call that preceded `operation` in its scope (W109).
    /// Visited calls are dropped, so that a whole replay examines each of them once.
    mutating func checkVersions(before operation: Int32) throws(Divergence) {
        let scope: Int32 = items[Int(operation)].parent
        unreachedVersions[scope] = unreachedVersions[scope]?.drop { items[Int($0)].isVisited }
        guard let oldest = unreachedVersions[scope]?.first,
            firstSequence(under: oldest) < firstSequence(under: operation)
        else { return }
        throw Divergence(path: path(of: node(scope)), reason: .unvisited([label(of: oldest)]))
    }

    /// Skips an operation that was removed from the code, if an earlier version recorded it.
    package mutating func skipRemoved(
        _ name: String, _ kind: OperationKind, in scope: Node, abandonsAttempts: Bool = false
    ) throws(Divergence) {
        guard let child = items[Int(scope.index)].children[.name(name)] else {
            reservedNames[scope.index, default: []].insert(name)
            return
        }
        guard !items[Int(child)].isVisited else {
            throw Divergence(path: path(of: node(child)), reason: .nameReused)
        }
        let entry = items[Int(child)].entry
        let recorded = entry?.operation.kind ?? inferScopeKind(child)
        // Without an entry, a race and an `attempt` scope look like a join.
        let isAmbiguous = entry == nil && recorded == .join && [.race, .attempt].contains(kind)
        guard recorded == kind || isAmbiguous else {
            throw Divergence(path: path(of: node(child)), reason: .kind(recorded: recorded, asked: kind))
        }
        let doubts = Doubts(in: self)
        let unsettled: [HistoryEntry] =
            doubts.all(under: node(child)) + doubts.unsettledSteps(under: node(child))
        if let doubt = unsettled.first, !isReplayOnly(scope) {
            throw Divergence(path: doubt.path, reason: .doubtRemoved)
        }
        items[Int(scope.index)].unvisitedChildCount -= 1
        if let entry { advancePast(entry, at: child) }
        markSubtreeVisited(child)
        if !abandonsAttempts, !hasEnded(scope), let step = interruptedStep(under: child) {
            removedAttempts[scope] = step
        }
    }

    /// Reserves the name under which this run does not record a renamed step, so that every run rejects a
    /// reuse of either name before the operation executes (W84).
    /// - Parameter used: The name that this run uses for the step.
    package mutating func reserve(
        _ name: String, formerly: String, used: String, in scope: Node
    ) throws(Divergence) {
        guard name != formerly else { return }
        // If the former name was recorded first, the current name belongs to another step of the old code.
        if let former = node(named: formerly, in: scope), let current = node(named: name, in: scope),
            firstSequence(under: former.index) < firstSequence(under: current.index)
        {
            throw Divergence(path: path(of: current), reason: .nameReserved)
        }
        reservedNames[scope.index, default: []].insert(used == name ? formerly : name)
    }

    /// Returns the path of a step under `index` that was interrupted and may already have had side effects,
    /// or nil if there is none.
    private func interruptedStep(under index: Int32) -> HistoryPath? {
        let entry = items[Int(index)].entry
        guard entry?.operation.isOpen ?? true else { return nil }
        guard let entry, case .step(let state, _, _, _) = entry.operation else {
            return items[Int(index)].children.values.sorted().lazy.compactMap(interruptedStep(under:)).first
        }
        return state == .started || entry.operation.isOutcomeUnknown ? entry.path : nil
    }

    /// Throws if a new operation directly follows a removed step that has an interrupted attempt. The
    /// operation may repeat that step's side effect under a different idempotency key.
    mutating func checkSuccessor(
        _ component: PathComponent, kind: OperationKind, in scope: Node
    ) throws(Divergence) {
        guard ![.version, .turn, .checkpoint].contains(kind),
            let step = removedAttempts.removeValue(forKey: scope), !kind.onlyWaits,
            items[Int(scope.index)].children[component] == nil
        else { return }
        throw Divergence(path: step, reason: .attemptRemoved(successor: "\(component)"))
    }
}
