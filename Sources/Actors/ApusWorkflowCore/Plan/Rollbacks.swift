/// Answers questions about the rollbacks in a history.
///
/// A rollback is *pending* from the record of its operation until it has an outcome. It is *due* once its
/// scope has failed or was interrupted.
package struct Rollbacks {
    package typealias Node = WorkflowCore.Node
    /// A call that the turn of a rollback has made.
    package typealias Call = (node: Node, sent: SentMessage, state: CallState)

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// All rollbacks, oldest first.
    var all: [Node] { nodes { _ in true } }

    /// The rollbacks that have failed or are deferred.
    package var failed: [Node] { nodes(where: \.isOwed) }

    /// Returns the failed rollbacks that only the history has, because they failed before format version 8.
    package func failed(except isStored: (_ id: UInt64) throws -> Bool) rethrows -> [Node] {
        try failed.filter { try !isStored(id(of: $0)) }
    }

    /// The newest rollback that waits for its next attempt after an error.
    package var retrying: Node? {
        let waiting: [Node] = begun.filter { node in
            guard case .rollback(.retrying, _, let log, _)? = history.recordedOperation(at: node) else {
                return false
            }
            return log.lastError != nil
        }
        return waiting.max { id(of: $0) < id(of: $1) }
    }

    /// The pending rollbacks that have had an attempt.
    package var begun: [Node] {
        history.rollbacks(under: .root).filter { node in
            guard case .rollback(_, let attempts, _, _)? = history.recordedOperation(at: node) else {
                return false
            }
            return attempts > 0
        }
    }

    /// The unfinished rollbacks whose last attempt did not send its request, because its key had expired.
    package var withExpiredKey: [Node] {
        nodes { $0.isPending || $0.isOwed }.filter { node in
            guard case .rollback(_, _, let log, _)? = history.recordedOperation(at: node) else {
                return false
            }
            return log.lastError?.type == FailureRecord.expiredKey && canReplay(node)
        }
    }

    /// Returns the rollbacks whose expired keys a command sends again, because it names them.
    package func withExpiredKey(namedIn names: [String]) -> [Node] {
        withExpiredKey.filter { reference(to: $0).isNamed(in: names) }
    }

    /// Whether a rollback of the whole run, and not only of a part of it, has had an attempt.
    package var haveBegunForRun: Bool {
        all.contains { hasBeenAttempted($0) && !history.isCaught($0.index, besides: []) }
    }

    private func hasBeenAttempted(_ node: Node) -> Bool {
        guard case .rollback(let state, let attempts, _, _)? = history.recordedOperation(at: node) else {
            return false
        }
        if case .completed = state { return true }
        return attempts > 0 || !calls(of: node).isEmpty
    }

    private func nodes(where matches: (RollbackStatus) -> Bool) -> [Node] {
        var found: [(sequence: UInt64, node: Node)] = []
        for index in history.items.indices {
            guard case .rollback(let state, _, _, _)? = history.items[index].entry?.operation, matches(state)
            else { continue }
            let node = history.node(Int32(index))
            found.append((id(of: node), node))
        }
        return found.sorted { $0.sequence < $1.sequence }.map(\.node)
    }

    func id(of node: Node) -> UInt64 { history.sequence(of: node) ?? 0 }

    package func reference(to node: Node) -> RollbackReference {
        let operation = HistoryPath(history.path(of: node).components.dropLast())
        return RollbackReference(id: id(of: node), operation: operation)
    }

    /// Returns nil if the history no longer has the rollback.
    package func node(of reference: RollbackReference) -> Node? {
        guard let node = history.node(at: reference.operation).flatMap(history.rollback) else { return nil }
        return id(of: node) == reference.id ? node : nil
    }

    package func isPending(_ node: Node) -> Bool { history.dueRollbacks[id(of: node)] != nil }

    /// Whether a pending rollback is due because a part of the run below `scope` has ended.
    func isDue(_ node: Node, under scope: Node = .root) -> Bool {
        if history.recordedOperation(at: node) != .unstartedRollback { return true }
        let scopes: [Node] = Array(history.ancestors(of: node).prefix { $0 != scope })
        if scopes.contains(where: { history.noResultMark(of: $0) != nil }) { return true }
        return InterruptedWork(in: history).includes(node, endedUnder: scope)
    }

    /// Whether a rollback has failed, and the run retries it in the background.
    package func isDeferred(_ node: Node) -> Bool { history.deferredRollbacks.contains(node.index) }

    /// Whether a scope contains a rollback that is pending or deferred.
    package func areUnfinished(under scope: Node) -> Bool { history.needsRollbackCode(scope.index) }

    /// Returns the rollbacks that a checkpoint discards: those of the run, or of the innermost concurrent
    /// branch around it. The body of a deadline or of `run(until:)` is not concurrent with other work.
    package func discarded(by checkpoint: Node) -> [Node] {
        let bodies: [ScopeForm] = [.deadlineBody, .stoppableBody]
        var extent: Node = history.branch(of: checkpoint)
        while bodies.contains(history.form(of: extent)), let fork = history.parent(of: extent) {
            extent = history.branch(of: fork)
        }
        return history.rollbacks(under: extent)
    }

    /// Returns the rollbacks that a recorded checkpoint covers, and that are not due.
    package func notDue(before checkpoint: Node) -> [Node] {
        discarded(by: checkpoint).prefix { id(of: $0) < id(of: checkpoint) }.filter { !isDue($0) }
    }

    package var hasDeferred: Bool { !history.deferredRollbacks.all.isEmpty }

    /// Whether a rollback stands for the rollbacks that a loop has pruned, so that no code can perform it.
    package func isPruned(_ node: Node) -> Bool {
        history.parent(of: node).flatMap(history.recordedOperation)?.kind == .pruned
    }

    /// Whether a rollback stands for pruned rollbacks that are owed. Their operations are still in effect.
    func isOwedList(_ node: Node) -> Bool { history.failedRollbacks.contains(node.index) && isPruned(node) }

    /// Whether a rollback has ended, and may have reversed its operation even if it failed.
    func mayHaveRun(_ node: Node) -> Bool { !isPending(node) && !isOwedList(node) }

    /// Makes the owed lists of pruned rollbacks pending again if the run continues with their loops (W282).
    func withdrawOwedLists(in recovery: inout RunRecovery) {
        let deleted: Set<UInt64> = recovery.deletedSequences
        for node in failed where isPruned(node) && !history.isCaught(node.index, besides: deleted) {
            guard var entry = history.entry(at: node), !deleted.contains(entry.sequence),
                let list = history.parent(of: node).flatMap(history.entry)
            else { continue }
            entry.operation = .unstartedRollback
            // The original time keeps `workflow.now` the same in a replay.
            entry.recordedAt = list.recordedAt
            recovery.changedEntries.append(entry)
        }
    }

    /// Whether a message can be delivered again once `scope` has run a rollback.
    package func precedesRedelivery(_ node: Node, compensating scope: Node) -> Bool {
        history.isInFailedHandler(scope) || isInHandler(node, under: scope)
    }

    /// Whether a rollback is in a handler below `scope` that has no outcome yet.
    package func isInUnfinishedHandler(_ node: Node, under scope: Node) -> Bool {
        history.ancestors(of: node).prefix { $0 != scope }.contains {
            history.isHandler($0.index) && history.recordedOperation(at: $0) == nil
        }
    }

    /// Returns the state of the last call to the child run that a rollback reverses, such as `awaitRun`.
    /// Only the calls in the scope of the `start` count.
    func lastCallToChild(of node: Node) -> CallState? {
        guard let start = history.parent(of: node),
            let child = history.recordedOperation(at: start)?.startedChild,
            let scope = history.parent(of: start)
        else { return nil }
        var last: (sequence: UInt64, state: CallState)?
        for sibling in history.items[Int(scope.index)].children.values {
            guard let entry = history.items[Int(sibling)].entry,
                case .call(let sent, _, let state) = entry.operation,
                sent.target == child, entry.sequence > last?.sequence ?? 0
            else { continue }
            last = (entry.sequence, state)
        }
        return last?.state
    }

    func isInHandler(_ node: Node, under scope: Node = .root) -> Bool {
        history.ancestors(of: node).prefix { $0 != scope }.contains { history.isHandler($0.index) }
    }

    /// Whether a rollback reverses an operation in a body of `consume`.
    package func isOfConsumer(_ reference: RollbackReference) -> Bool {
        node(of: reference).map { isInHandler($0) } == true
    }

    /// Whether a failure has begun to reverse the completed work of an enclosing `attempt`. Only changed code
    /// can continue in such a scope.
    package func isReversed(_ scope: Node) -> Bool {
        if let last = history.lastRollback(under: scope), !history.belongsToUnfinishedStep(last.index),
            history.recordedOperation(at: last) != .unstartedRollback
        {
            return true
        }
        var index: Int32 = scope.index
        while index > 0 {
            defer { index = history.items[Int(index)].parent }
            guard let end = history.items[Int(index)].entry, case .attempt(.some) = end.operation else {
                continue
            }
            let isReversed: Bool = all.contains { node in
                history.path(of: node).isUnder(end.path) && !isPending(node)
                    && !history.isCaught(node.index, besides: [end.sequence])
            }
            if isReversed { return true }
        }
        return false
    }

    /// Whether a replay can reach a rollback. It needs the initial state of each enclosing iteration.
    package func canReplay(_ node: Node) -> Bool {
        if isPruned(node) || isInAbandonedToolCall(node) { return false }
        return history.finishedIterations(around: node).allSatisfy { iteration in
            let item = history.items[Int(iteration.index)]
            if item.entry != nil || item.component == .iteration(0) { return true }
            guard case .loop(_, let state, nil)? = history.items[Int(item.parent)].entry?.operation else {
                return false
            }
            return state.isEmpty
        }
    }

    /// Whether a rollback belongs to a call whose tool was changed or removed. After an agent has recorded
    /// the turn `tool-changed`, every replay skips the call's work, even if the tool has returned.
    private func isInAbandonedToolCall(_ node: Node) -> Bool {
        let scopes: [Node] = history.ancestors(of: node)
        return zip(scopes, scopes.dropFirst()).contains { work, call in
            guard let marker = history.node(named: "tool-changed", in: call),
                history.recordedOperation(at: marker)?.kind == .turn
            else { return false }
            return ["call", "tool", "tool-or-stop"].contains { history.node(named: $0, in: call) == work }
        }
    }

    /// Whether the history still has a rollback, and a replay can reach it.
    package func canRetry(_ reference: RollbackReference) -> Bool {
        node(of: reference).map(canReplay) == true
    }

    /// Whether a step's effect is reversed, although its `rollbackCommit:` has not ended.
    package func hasReversedEffect(_ node: Node) -> Bool {
        guard history.parent(of: node).flatMap(history.recordedOperation)?.kind == .step,
            case .rollback(_, _, let log, _)? = history.recordedOperation(at: node)
        else { return false }
        return log.failures.contains { $0.failure.followsReversal } || !calls(of: node).isEmpty
    }

    /// Whether a rollback may still have to run a turn, such as the `rollbackCommit:` of a completed step.
    package func mayChangeState(_ node: Node) -> Bool {
        guard calls(of: node).isEmpty,
            let operation = history.parent(of: node).flatMap(history.recordedOperation)
        else { return false }
        if case .step(.completed, _, _, _) = operation { return true }
        return operation.kind != .step && !operation.startsChild
    }

    /// Returns the calls of a rollback in their order. If there are any, its turn has committed.
    package func calls(of node: Node) -> [Call] {
        let children = history.items[Int(node.index)].children.values.map(history.node)
        return children.sorted { id(of: $0) < id(of: $1) }.compactMap { child in
            guard case .call(let sent, _, let state)? = history.recordedOperation(at: child) else {
                return nil
            }
            return (child, sent, state)
        }
    }

    /// Finds the messages for which the operation of each rollback ran.
    package func work(of nodes: [Node]) -> [OwedWork] {
        let outcomes = ScopeOutcomes(in: history)
        var passedByScope: [Node: [Node: [UInt64]]] = [:]
        var messagesByScope: [Node: [UInt64]] = [:]
        return nodes.map { node in
            var messages: [UInt64] = []
            var child: Node = node
            for scope in history.ancestors(of: node) {
                defer { child = scope }
                // Skip a fork, which can have thousands of branches, and takes no message itself.
                if history.branch(of: child) == child { continue }
                let own: [UInt64] = messagesByScope[scope] ?? history.firstNumbers(takenIn: scope)
                let passed: [Node: [UInt64]] = passedByScope[scope] ?? outcomes.firstNumbers(passedTo: scope)
                messagesByScope[scope] = own
                passedByScope[scope] = passed
                // The other branches of the fork around the operation have nothing to do with it.
                let taken: [UInt64] = own + passed.filter { $0.key != child }.values.joined().sorted()
                messages += taken
                if !taken.isEmpty, history.loop(of: scope) != nil {
                    return OwedWork(reference(to: node), messages: messages, isPerMessage: true)
                }
            }
            return OwedWork(reference(to: node), messages: messages, isPerMessage: false)
        }
    }
}

extension WorkflowCore {
    /// Returns the finished loop iterations that contain a node, innermost first.
    func finishedIterations(around node: Node) -> [Node] {
        ancestors(of: node).filter { scope in
            let item = items[Int(scope.index)]
            guard case .iteration(let number) = item.component,
                case .loop(let current, _, let result)? = items[Int(item.parent)].entry?.operation
            else { return false }
            return number < current || result != nil
        }
    }

    /// Identifies the messages that a scope has taken, even if it has handled them.
    func firstNumbers(takenIn scope: Node) -> [UInt64] {
        var numbers: [UInt64] = []
        for child in items[Int(scope.index)].children.values {
            guard case .next(_, let taken?)? = items[Int(child)].entry?.operation else { continue }
            numbers += taken.map(\.firstNumber)
        }
        return numbers.sorted()
    }
}

extension RunRecovery {
    /// The lists of pruned rollbacks that are pending again, and therefore not owed.
    package var withdrawnLists: [RollbackReference] {
        let references: [RollbackReference] = changedEntries.compactMap { entry in
            guard entry.operation == .unstartedRollback else { return nil }
            let operation = HistoryPath(entry.path.components.dropLast())
            return RollbackReference(id: entry.sequence, operation: operation)
        }
        return references.filter(\.isPruned)
    }
}

extension HistoryOperation {
    /// A pending rollback without attempts and without a due time.
    package static var unstartedRollback: HistoryOperation {
        .rollback(.retrying(at: 0), attempts: 0, log: AttemptLog(), startedAt: 0)
    }

    /// The recorded input of a step, or the recorded argument of a call or a send.
    package var recordedInput: [UInt8]? {
        switch self {
        case .step(_, _, let log, _): log.input ?? log.origin?.input
        case .call(let sent, _, _), .send(let sent): sent.request?.json
        default: nil
        }
    }
}
