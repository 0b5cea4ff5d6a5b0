import ApusBase

/// A run's history as a tree of scopes, with the state of its replay. It is part of `RunCore`, and has no I/O
/// or clock.
///
/// Operations are identified by path (W1). `visit` looks up an operation, and `record` stores its outcome and
/// returns the entry to persist. A scope is sequential, so the code must visit all of its recorded operations
/// before it starts a new one. Otherwise, the code has diverged from the history (W7). The branches of joins
/// and races are scopes that run concurrently.
package struct WorkflowCore: Sendable {
    /// A handle to an operation or scope. It is valid only in the tree that created it.
    package struct Node: Hashable, Sendable {
        let index: Int32
        /// Detects stale handles after a pruned node's index is reused.
        let generation: UInt32
        /// The run itself, the outermost scope.
        package static let root = Node(index: 0, generation: 0)
    }

    var items: [HistoryItem] = [
        HistoryItem(component: .name(""), parent: -1, entry: nil, isVisited: true, depth: 0)
    ]
    var freeIndices: [Int32] = []
    /// The progress of the top-level code.
    var rootProgress: Progress
    /// The progress of the branches started in the current execution, by node index.
    var branches: [Int32: Progress] = [:]
    /// The branches whose crash count is not zero.
    var crashedBranches: Set<Int32> = []
    var enteredBranchCount = 0
    /// False if no iteration is skipped, which spares most runs the checks of `SkippedIterations`.
    package private(set) var mayHaveSkipMarks: Bool = false
    /// False if the history has no `ScopeNote`, which spares most runs their lookups.
    package private(set) var mayHaveNotes: Bool = false
    /// Whether a rollback had already failed when the history was restored.
    package private(set) var hasRestoredFailedRollback: Bool = false
    /// For each scope, the path of an interrupted step that was just skipped with `removed`. See
    /// `checkSuccessor`.
    var removedAttempts: [Node: HistoryPath] = [:]
    /// The names that `removed` and `formerly:` have reserved in this execution, by the index of their scope.
    var reservedNames: [Int32: Set<String>] = [:]
    /// The restored `version` calls, oldest first, by the index of their scope. See `checkVersions`.
    var unreachedVersions: [Int32: ArraySlice<Int32>] = [:]
    package internal(set) var generatedValues: GeneratedValueTable = GeneratedValueTable()
    package private(set) var nextSequence: UInt64 = 1
    /// The node indexes of pending compensations, by sequence number.
    var dueRollbacks: [UInt64: Int32] = [:]
    /// The keys of `dueRollbacks` below each node that has any, by node index.
    var rollbacksByAncestor: [Int32: SortedSet<UInt64>] = [:]
    /// The node indexes of the compensations that have failed or are deferred.
    var failedRollbacks: Set<Int32> = []
    var deferredRollbacks: DeferredRollbacks = DeferredRollbacks()
    /// The node indexes of calls that await a response, by outgoing message.
    private(set) var waitingCalls: [Call: Int32] = [:]
    /// The node indexes of the operations that are or have been in doubt or unsettled. See `Doubts`.
    private(set) var doubtCandidates: Set<Int32> = []

    struct Call: Hashable, Sendable {
        var partition: UInt32
        var number: UInt64
    }

    /// The number of retained entries.
    package private(set) var entryCount = 0
    /// The size of the values in the retained entries.
    package private(set) var valueBytes: Int = 0
    /// The size of the results that were loaded from storage.
    package private(set) var restoredResultBytes: Int = 0
    /// The number of recorded operations that the current execution has not reached yet.
    package private(set) var unvisitedEntryCount = 0

    /// Creates an empty history.
    /// - Parameters:
    ///   - startedAt: When the run began, in microseconds since 1970.
    ///   - sequence: The sequence number of the first entry.
    ///   - input: The digest of the run's input.
    package init(startedAt: UInt64, from sequence: UInt64 = 1, input: InputDigest = .empty) {
        rootProgress = Progress(replayTime: startedAt, inputDigest: input)
        nextSequence = max(1, sequence)
    }

    /// Whether the code is still replaying recorded operations.
    package var isReplaying: Bool { unvisitedEntryCount > 0 }

    /// Loads a stored history, reserving capacity up front.
    package mutating func restore(all entries: [HistoryEntry]) {
        items.reserveCapacity(items.count + entries.count)
        items[0].children.reserveCapacity(entries.count { $0.path.components.count == 1 })
        for entry in entries { restore(entry) }
    }

    /// Loads one stored entry. All entries must be loaded, in sequence order, before the code starts.
    package mutating func restore(_ entry: HistoryEntry) {
        var index: Int32 = 0
        let components = entry.path.components
        for (depth, component) in components.enumerated() {
            if let child = items[Int(index)].children[component] {
                index = child
            } else {
                let child = insert(component, under: index, visited: false)
                if !(depth == components.count - 1 && entry.isAttachment) {
                    items[Int(index)].unvisitedChildCount += 1
                }
                index = child
            }
        }
        items[Int(index)].entry = entry
        if !entry.generatedValues.isEmpty {
            generatedValues.restore(entry.generatedValues, of: index, in: items)
        }
        indexWait(entry.operation, index)
        indexRollback(entry, index)
        setValueBytes(entry.operation.valueBytes, at: Int(index))
        restoredResultBytes += entry.operation.resultBytes
        if case .version = entry.operation {
            unreachedVersions[items[Int(index)].parent, default: []].append(index)
        }
        if case .processed = entry.operation { mayHaveNotes = true }
        if entry.isSkipMark { mayHaveSkipMarks = true }
        if case .rollback(.failed, _, _, _) = entry.operation { hasRestoredFailedRollback = true }
        entryCount += 1
        if entry.isVisitedByCode { unvisitedEntryCount += 1 }
        nextSequence = max(nextSequence, entry.sequence + 1)
    }

    /// Looks up or creates the node of an operation that the code has reached, and checks for divergence.
    /// - Returns: the node, and the recorded operation if there is one.
    package mutating func visit(
        _ component: PathComponent, kind: OperationKind, in scope: Node
    ) throws(Divergence) -> (node: Node, recorded: HistoryOperation?) {
        if !removedAttempts.isEmpty { try checkSuccessor(component, kind: kind, in: scope) }
        let parent = scope.index
        if let child = items[Int(parent)].children[component] {
            let node = node(child)
            guard !items[Int(child)].isVisited else {
                throw Divergence(
                    reusing: path(of: node), first: items[Int(child)].entry?.operation.kind, again: kind,
                    after: lastVisited(in: parent).map { "\(items[Int($0)].component)" })
            }
            if !unreachedVersions.isEmpty, items[Int(child)].entry?.operation.isOpen ?? true {
                try checkVersions(before: child)
            }
            items[Int(child)].isVisited = true
            guard let entry = items[Int(child)].entry else {
                // The node contains entries but has none itself: a loop in its first iteration, or an
                // unfinished join or race.
                items[Int(parent)].unvisitedChildCount -= 1
                let holder = inferScopeKind(child)
                guard kind == holder || holder == .join && [.race, .attempt].contains(kind) else {
                    throw Divergence(path: path(of: node), reason: .kind(recorded: holder, asked: kind))
                }
                return (node, nil)
            }
            guard entry.operation.kind == kind else {
                throw Divergence(
                    path: entry.path, reason: .kind(recorded: entry.operation.kind, asked: kind))
            }
            if kind != .completion {
                items[Int(parent)].unvisitedChildCount -= 1
                unvisitedEntryCount -= 1
            }
            // Do not advance the replay time for a scope yet, because its entry is newer than its contents.
            if !kind.isScope { advancePast(entry, at: child) }
            return (node, entry.operation)
        }
        try checkNewOperation(component, kind: kind, under: parent)
        let child = insert(component, under: parent, visited: true)
        return (node(child), nil)
    }

    private mutating func checkNewOperation(
        _ component: PathComponent, kind: OperationKind, under parent: Int32
    ) throws(Divergence) {
        if !reservedNames.isEmpty, case .name(let name) = component,
            reservedNames[parent]?.contains(name) == true
        {
            throw Divergence(path: path(of: component, under: parent), reason: .nameReserved)
        }
        if kind != .completion, items[Int(parent)].unvisitedChildCount > 0 {
            if let last = lastVisited(in: parent) { try checkVersions(before: last) }
            throw Divergence(
                path: path(of: component, under: parent),
                reason: .unexpected(asked: kind, recorded: unvisitedNames(under: parent)))
        }
        try checkLimits(component, under: parent)
    }

    func checkLimits(_ component: PathComponent, under parent: Int32) throws(Divergence) {
        func fail(_ reason: Divergence.Reason) -> Divergence {
            Divergence(path: path(of: component, under: parent), reason: reason)
        }
        if items[Int(parent)].depth >= HistoryPath.depthMax - 1 {
            throw fail(.limit("scopes are nested deeper than \(HistoryPath.depthMax)"))
        }
        if case .name(let name) = component {
            if name.isEmpty { throw fail(.limit("the name is empty")) }
            if name.utf8.count > HistoryPath.nameBytesMax {
                throw fail(.limit("the name is longer than \(HistoryPath.nameBytesMax) bytes"))
            }
        }
    }

    /// Returns whether the code has reached an operation in the current execution.
    package func isVisited(_ component: PathComponent, in scope: Node) -> Bool {
        items[Int(scope.index)].children[component].map { items[Int($0)].isVisited } ?? false
    }

    /// Records the state of an operation.
    /// - Returns: the entry to store under its sequence number.
    package mutating func record(_ operation: HistoryOperation, at node: Node, time: UInt64) -> HistoryEntry {
        let index = Int(node.index)
        let old = items[index].entry
        var entry = HistoryEntry(
            sequence: old?.sequence ?? nextSequence, path: old?.path ?? path(of: node), recordedAt: time,
            operation: operation, inputDigest: inputDigest(toRecord: operation.kind, at: node))
        if !generatedValues.isEmpty {
            entry.generatedValues = generatedValues.takeMarks(of: node.index, in: items)
        }
        if old == nil {
            nextSequence += 1
            entryCount += 1
        }
        items[index].entry = entry
        setValueBytes(operation.valueBytes, at: index)
        indexWait(operation, node.index)
        indexRollback(entry, node.index)
        // Advance the replay time only for a visited node. A response can arrive before replay reaches its
        // call, and the workflow has already passed a deferred rollback.
        let advances: Bool = items[index].isVisited && old?.operation.isDeferredRollback != true
        if advances { advancePast(time, at: node.index) }
        resetCrashCount(at: node.index)
        return entry
    }

    private mutating func setValueBytes(_ count: Int, at index: Int) {
        // An entry fits into a record, which is far smaller than 4 GiB.
        valueBytes += count - Int(items[index].valueBytes)
        items[index].valueBytes = UInt32(count)
    }

    /// Returns the call that awaits the response to an outgoing message.
    package func waitingCall(partition: UInt32, number: UInt64) -> (node: Node, operation: HistoryOperation)?
    {
        guard let index = waitingCalls[Call(partition: partition, number: number)],
            let entry = items[Int(index)].entry
        else { return nil }
        return (node(index), entry.operation)
    }

    private mutating func indexWait(_ operation: HistoryOperation, _ index: Int32) {
        if operation.isInDoubt || operation.isUnsettled { doubtCandidates.insert(index) }
        guard case .call(let sent, _, let state) = operation else { return }
        let call = Call(partition: sent.partition, number: sent.number)
        waitingCalls[call] = state == .waiting ? index : nil
    }

    /// Returns the node of the named operation in a scope, if it has been visited or recorded.
    package func node(named name: String, in scope: Node) -> Node? {
        isValid(scope) ? items[Int(scope.index)].children[.name(name)].map(node) : nil
    }

    /// Returns the sequence number of an operation's entry, or nil if it has none.
    package func sequence(of node: Node) -> UInt64? { items[Int(node.index)].entry?.sequence }

    /// Returns the recorded operation at a node, if any.
    package func recordedOperation(at node: Node) -> HistoryOperation? {
        items[Int(node.index)].entry?.operation
    }

    /// Returns the loop that contains an iteration, or nil if the node is not an iteration.
    package func loop(of iteration: Node) -> Node? {
        let item = items[Int(iteration.index)]
        guard case .iteration = item.component else { return nil }
        return node(item.parent)
    }

    /// Enters an iteration of a loop and returns its scope.
    package mutating func enter(iteration: UInt64, of loop: Node) -> Node {
        enter(.iteration(iteration), of: loop)
    }

    mutating func enter(_ component: PathComponent, of holder: Node) -> Node {
        if let child = items[Int(holder.index)].children[component] {
            if !items[Int(child)].isVisited {
                items[Int(child)].isVisited = true
                items[Int(holder.index)].unvisitedChildCount -= 1
            }
            return node(child)
        }
        let child = insert(component, under: holder.index, visited: true)
        return node(child)
    }

    /// Leaves a scope, and checks that the code has visited all of its entries (W7).
    package mutating func leave(_ scope: Node) throws(Divergence) {
        // If the scope is a branch, clear its crash count, because a finished branch cannot have caused the
        // crash.
        recordEnd(of: scope)
        if mayHaveSkipMarks, SkippedIterations(in: self).contains(scope) { skip(scope.index) }
        guard items[Int(scope.index)].unvisitedChildCount == 0 else {
            throw Divergence(path: path(of: scope), reason: .unvisited(unvisitedNames(under: scope.index)))
        }
    }

    /// Checks at the end of the run that the code has visited all entries, including those in scopes that it
    /// left with an error (W7).
    package mutating func leaveRun() throws(Divergence) {
        try leave(.root)
        guard unvisitedEntryCount > 0 else { return }
        for index in items.indices where items[index].unvisitedChildCount > 0 {
            try leave(node(Int32(index)))
        }
    }

    /// Removes a loop's iterations before `first`, which replays no longer need (W40).
    /// - Parameter keepsOwing: Whether to keep the iterations that owe a rollback (W165).
    /// - Returns: the sequence numbers of the entries to delete.
    package mutating func prune(_ loop: Node, before first: UInt64, keepsOwing: Bool = true) -> [UInt64] {
        var sequences: [UInt64] = []
        let owing: Set<UInt64> = iterationsToKeep(of: loop, keepsOwing: keepsOwing)
        for (component, child) in items[Int(loop.index)].children {
            guard case .iteration(let number) = component, number < first else { continue }
            if owing.contains(number) {
                // Its other operations become final, like those of the iterations around it.
                for pending in rollbacks(under: node(child)) { sequences += removeRollback(pending) }
                continue
            }
            remove(child, &sequences)
            items[Int(loop.index)].children[component] = nil
        }
        return sequences.sorted()
    }

    /// Marks the iterations before `first` as visited. Replays skip them, and they are retained only for
    /// inspection.
    package mutating func skipIterations(of loop: Node, before first: UInt64) {
        for component in items[Int(loop.index)].children.keys {
            guard case .iteration(let number) = component, number < first else { continue }
            skip(enter(component, of: loop).index)
        }
    }

    package func path(of node: Node) -> HistoryPath {
        var index = Int(node.index)
        let depth = items[index].depth
        if depth == 1 { return HistoryPath([items[index].component]) }
        var components = [PathComponent](repeating: items[index].component, count: depth)
        for place in stride(from: depth - 2, through: 0, by: -1) {
            index = Int(items[index].parent)
            components[place] = items[index].component
        }
        return HistoryPath(components)
    }

    package func path(of name: String, in scope: Node) -> HistoryPath {
        path(of: .name(name), under: scope.index)
    }

    private func path(of component: PathComponent, under parent: Int32) -> HistoryPath {
        HistoryPath(path(of: node(parent)).components + [component])
    }

    /// Returns the last recorded operation that the code has visited in a scope.
    private func lastVisited(in parent: Int32) -> Int32? {
        items[Int(parent)].children.values.filter { items[Int($0)].isVisited }
            .max { items[Int($0)].entry?.sequence ?? 0 < items[Int($1)].entry?.sequence ?? 0 }
    }

    /// All retained entries in the order of their sequence numbers.
    package var entries: [HistoryEntry] {
        items.compactMap(\.entry).sorted { $0.sequence < $1.sequence }
    }

    // MARK: The tree

    func node(_ index: Int32) -> Node { Node(index: index, generation: items[Int(index)].generation) }

    private mutating func insert(_ component: PathComponent, under parent: Int32, visited: Bool) -> Int32 {
        if items.count == 1 {
            // Reserve capacity at the first insertion, to avoid several small reallocations.
            items.reserveCapacity(6)
            items[0].children.reserveCapacity(6)
        }
        var item = HistoryItem(
            component: component, parent: parent, entry: nil, isVisited: visited,
            depth: items[Int(parent)].depth + 1, branch: items[Int(parent)].branch)
        let index: Int32
        if let reused = freeIndices.popLast() {
            index = reused
            item.generation = items[Int(reused)].generation
            items[Int(reused)] = item
        } else {
            index = Int32(items.count)
            items.append(item)
        }
        items[Int(parent)].children[component] = index
        return index
    }

    mutating func remove(_ index: Int32, _ sequences: inout [UInt64]) {
        for child in items[Int(index)].children.values { remove(child, &sequences) }
        if let entry = items[Int(index)].entry {
            sequences.append(entry.sequence)
            unindexRollback(entry.sequence)
            if !failedRollbacks.isEmpty { unindexFailure(index) }
            if case .call(let sent, _, _) = entry.operation {
                waitingCalls[Call(partition: sent.partition, number: sent.number)] = nil
            }
            entryCount -= 1
            setValueBytes(0, at: Int(index))
            if !items[Int(index)].isVisited, entry.isVisitedByCode { unvisitedEntryCount -= 1 }
        }
        close(branch: index)
        if !generatedValues.isEmpty { generatedValues.remove(index) }
        if !reservedNames.isEmpty { reservedNames[index] = nil }
        if !unreachedVersions.isEmpty { unreachedVersions[index] = nil }
        items[Int(index)] = HistoryItem(
            component: .name(""), parent: -1, entry: nil, isVisited: true, depth: 0,
            generation: items[Int(index)].generation &+ 1)
        freeIndices.append(index)
    }

    /// Marks an operation and its descendants as visited. Responses to its pending calls are still recorded,
    /// because a recovery or rewind can resume the code that waits for them.
    mutating func markSubtreeVisited(_ index: Int32) {
        if !items[Int(index)].isVisited {
            items[Int(index)].isVisited = true
            if items[Int(index)].entry?.isVisitedByCode == true { unvisitedEntryCount -= 1 }
        }
        skip(index)
    }

    /// Marks all entries in a scope as visited.
    mutating func skip(_ index: Int32) {
        for child in items[Int(index)].children.values { markSubtreeVisited(child) }
        items[Int(index)].unvisitedChildCount = 0
    }

    /// Infers the kind of a scope that has no entry of its own.
    func inferScopeKind(_ index: Int32) -> OperationKind {
        if case .iteration? = items[Int(index)].children.keys.first { .loop } else { .join }
    }

    private func unvisitedNames(under index: Int32) -> [String] {
        items[Int(index)].children.values
            .filter { !items[Int($0)].isVisited && items[Int($0)].entry?.isAttachment != true }
            .sorted { firstSequence(under: $0) < firstSequence(under: $1) }
            .prefix(5).map(label(of:))
    }

    /// Returns the kind and name of an operation, for an error message.
    func label(of index: Int32) -> String {
        (items[Int(index)].entry.map { "\($0.operation.kind) " } ?? "") + "\(items[Int(index)].component)"
    }

    /// Returns the smallest sequence number in a subtree, which orders it by when the code first reached it.
    func firstSequence(under index: Int32) -> UInt64 {
        let own: UInt64 = items[Int(index)].entry?.sequence ?? .max
        return items[Int(index)].children.values.reduce(own) { min($0, firstSequence(under: $1)) }
    }
}
