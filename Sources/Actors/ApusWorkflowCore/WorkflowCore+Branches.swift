/// The branches of joins and races, which are scopes that run concurrently (W41, W42).
extension WorkflowCore {
    /// The replay state of a branch, or of the run's top-level code.
    struct Progress: Sendable {
        /// The timestamp of the last history entry that the branch has replayed or recorded, in microseconds
        /// since 1970.
        var replayTime: UInt64
        var inputDigest = InputDigest.empty
        /// The number of consecutive crashes without progress (W13).
        var crashCount: UInt64 = 0
        /// Whether the code only replays recorded operations, to register their compensations.
        var isReplayOnly = false
        /// The branch's sort key, which follows the order of declaration in the code.
        var ordinal = 0
    }

    /// Enters a branch. If its join or race has already ended, pass `isReplayOnly` to prevent the branch from
    /// starting new operations.
    package mutating func enter(
        branch name: String, of fork: Node, isReplayOnly: Bool = false
    ) throws(Divergence) -> Node {
        let component = PathComponent.name(name)
        if let child = items[Int(fork.index)].children[component] {
            guard !items[Int(child)].isVisited else {
                throw Divergence(path: path(of: node(child)), reason: .nameReused)
            }
        } else {
            try checkLimits(component, under: fork.index)
        }
        let node = enter(component, of: fork)
        adopt(node.index, into: node.index)
        branches[node.index] = progress(of: items[Int(fork.index)].branch)
        if isReplayOnly { branches[node.index]?.isReplayOnly = true }
        if crashCount(at: node) > 0 { crashedBranches.insert(node.index) }
        enteredBranchCount += 1
        branches[node.index]?.ordinal = enteredBranchCount
        return node
    }

    /// The branches of an unfinished join or race that have started, in the order of the code.
    func enteredBranches(of fork: Node) -> [Node] {
        items[Int(fork.index)].children.values.compactMap { child in
            branches[child].map { ($0.ordinal, child) }
        }
        .sorted { $0.0 < $1.0 }.map { node($0.1) }
    }

    /// Assigns a subtree to a branch.
    private mutating func adopt(_ index: Int32, into branch: Int32) {
        items[Int(index)].branch = branch
        for child in items[Int(index)].children.values { adopt(child, into: branch) }
    }

    /// Ends a join or race: closes its running branches, and marks their remaining entries as visited.
    package mutating func end(_ fork: Node) {
        for branch in openBranches(under: fork) { close(branch: branch.index) }
        skip(fork.index)
    }

    mutating func close(branch index: Int32) {
        clearCrashCount(ofBranch: index)
        branches[index] = nil
    }

    /// Returns the branches below a node, at any depth, that have started and are not closed.
    func openBranches(under scope: Node) -> [Node] {
        var found: [Node] = []
        var unvisited = Array(items[Int(scope.index)].children.values)
        while let index = unvisited.popLast() {
            let isBranch = items[Int(index)].branch == index
            // A closed branch contains no open one.
            if isBranch, branches[index] == nil { continue }
            if isBranch { found.append(node(index)) }
            unvisited += items[Int(index)].children.values
        }
        return found
    }

    /// Returns whether the node is still valid, meaning that it has not been pruned.
    package func isValid(_ node: Node) -> Bool {
        node.index < items.count && items[Int(node.index)].generation == node.generation
    }

    /// Returns whether code may still use the node: it is valid, and its branch is not closed.
    package func isOpen(_ node: Node) -> Bool {
        let branch = items[Int(node.index)].branch
        return isValid(node) && (branch == 0 || branches[branch] != nil)
    }

    /// Returns the branch that contains a node, or the root for top-level code.
    package func branch(of node: Node) -> Node { self.node(items[Int(node.index)].branch) }

    /// Returns the time of the last entry that a branch has passed. This is the value of `workflow.now`, and
    /// is the same in every replay (W8).
    package func replayTime(in branch: Node = .root) -> UInt64 { progress(of: branch.index).replayTime }

    /// Returns a scope and the unfinished scopes nested in it.
    package func openScopes(in scope: Node) -> [Node] {
        [scope]
            + items[Int(scope.index)].children.values.sorted().flatMap { child -> [Node] in
                let item = items[Int(child)]
                switch item.entry?.operation {
                case .loop(let iteration, _, nil):
                    return item.children[.iteration(iteration)].map { openScopes(in: node($0)) } ?? []
                case nil: return openScopes(in: node(child))
                default: return []
                }
            }
    }

    // MARK: Replay-only mode

    /// Restricts the top-level code to replaying recorded operations.
    package mutating func restrictToReplay() { rootProgress.isReplayOnly = true }

    /// Returns whether the code may proceed with an operation. In replay-only mode, new and unfinished
    /// operations are not allowed.
    package func mayVisit(_ node: Node, _ recorded: HistoryOperation?) -> Bool {
        guard isReplayOnly(node) else { return true }
        return switch recorded {
        case .loop, .rollback: true
        case let operation?: !operation.isOpen
        case nil: !items[Int(node.index)].children.isEmpty
        }
    }

    package func isReplayOnly(_ node: Node) -> Bool {
        progress(of: items[Int(node.index)].branch).isReplayOnly
    }

    /// Returns whether a join or race that contains a node has recorded its outcome.
    package func isInEndedFork(_ node: Node) -> Bool {
        ancestors(of: node).contains { ancestor in
            switch recordedOperation(at: ancestor) {
            case .join, .race: true
            default: false
            }
        }
    }

    /// Returns the pending compensations in the branches that have ended a fork with their own outcome.
    func rollbacks(inCompletedBranchesOf fork: Node) -> Set<Node> {
        guard lastRollback(under: fork) != nil else { return [] }
        switch recordedOperation(at: fork) {
        case .join(let records), .race(let records):
            let completed: [Node] = records.filter(\.hasCompleted).compactMap {
                node(named: $0.name, in: fork)
            }
            // A body that has thrown has completed its race, but is marked unless its work stays.
            return Set(completed.filter { noResultMark(of: $0) == nil }.flatMap(rollbacks(under:)))
        default: return []
        }
    }

    // MARK: Crashes

    /// Sets the number of consecutive crashes that have interrupted the run.
    package mutating func setCrashCount(_ count: UInt64) { rootProgress.crashCount = count }

    /// Returns the crash count of a node's branch. A crash cannot be attributed to one branch, so it counts
    /// for all of them.
    package func crashCount(at node: Node) -> UInt64 {
        progress(of: items[Int(node.index)].branch).crashCount
    }

    /// Whether the replay has yet to reach an operation that a crash may have interrupted.
    package var hasUncountedCrash: Bool {
        rootProgress.crashCount > 0 || !crashedBranches.isEmpty
    }

    /// Clears the crash count of a branch that returned during replay. Such a branch had no running step when
    /// the process crashed.
    package mutating func recordEnd(of branch: Node) { clearCrashCount(ofBranch: branch.index) }

    private mutating func clearCrashCount(ofBranch index: Int32) {
        guard !crashedBranches.isEmpty else { return }
        crashedBranches.remove(index)
        branches[index]?.crashCount = 0
    }

    /// Returns whether the run has made progress since `time`. Attempts of unfinished steps do not count.
    package func hasProgressed(since time: UInt64) -> Bool {
        items.contains { item in
            guard let entry = item.entry, entry.recordedAt > time else { return false }
            return switch entry.operation {
            case .step(.started, _, _, _), .step(.retrying, _, _, _), .step(.leased, _, _, _): false
            case .rollback(let status, _, _, _): !status.needsCode
            default: true
            }
        }
    }

    /// Resets a branch's crash count, because its code has made progress or is only waiting.
    package mutating func resetCrashCount(at node: Node) { resetCrashCount(at: node.index) }

    /// Resets the crash count of a node's branch and of its ancestors, from which new branches inherit it.
    mutating func resetCrashCount(at index: Int32) {
        var branch = items[Int(index)].branch
        while branch > 0 {
            clearCrashCount(ofBranch: branch)
            branch = items[Int(items[Int(branch)].parent)].branch
        }
        rootProgress.crashCount = 0
    }

    // MARK: Progress

    /// Updates the branch's replay time and input digest from the entry of a scope that the workflow has
    /// left.
    package mutating func advancePast(_ scope: Node) {
        if let entry = items[Int(scope.index)].entry { advancePast(entry, at: scope.index) }
    }

    mutating func advancePast(_ entry: HistoryEntry, at index: Int32) {
        advancePast(entry.recordedAt, at: index)
        restoreInputDigest(from: entry, at: index)
    }

    /// Returns the names of the branches in the history of a join or race.
    package func recordedBranches(of fork: Node) -> [String] {
        items[Int(fork.index)].children.keys.filter { $0 != Self.itemsComponent }.map(\.description).sorted()
    }

    mutating func advancePast(_ time: UInt64, at index: Int32) {
        let branch = items[Int(index)].branch
        if branch == 0 {
            rootProgress.replayTime = max(rootProgress.replayTime, time)
        } else if let progress = branches[branch] {
            branches[branch]?.replayTime = max(progress.replayTime, time)
        }
    }

    func progress(of branch: Int32) -> Progress {
        branch == 0 ? rootProgress : branches[branch] ?? Progress(replayTime: rootProgress.replayTime)
    }
}
