/// Finds the unsettled messages that a scope without a result has taken at any depth, and the work that has
/// followed each of them (W288).
struct ScopeMessages {
    typealias Node = WorkflowCore.Node

    struct Found {
        let delivery: MessageFates.Delivery
        var work: RemainingWork = RemainingWork()
        /// Whether an inner scope around the message has failed.
        var hasFailed: Bool = false
        /// Whether a loop has continued after the message, without any lasting work for it.
        fileprivate var isCollected: Bool = false
    }

    /// An operation or a scope, with the messages in it.
    private struct Part {
        var start: UInt64 = .max
        var work: RemainingWork = RemainingWork()
        var messages: [Found] = []
    }

    let run: StoredRun
    /// Whether a pending rollback is about to run. Otherwise its operation stays in effect.
    let willRun: (Node) -> Bool

    private var history: WorkflowCore { run.history }

    /// Returns the messages in their order. Those that a loop has processed are omitted.
    func all(in scope: Node) -> [Found] {
        let found: [Found] = examine(scope, isInPastIteration: false).messages
        return found.filter { !$0.isCollected || $0.work.hasReversal }
            .sorted { $0.delivery.message.number < $1.delivery.message.number }
    }

    func work(in scope: Node) -> RemainingWork { examine(scope, isInPastIteration: false).work }

    private func examine(_ node: Node, isInPastIteration: Bool) -> Part {
        let operation: HistoryOperation? = history.recordedOperation(at: node)
        let isPast: Bool = isPastIteration(node)
        var part: Part
        if operation?.kind == .next {
            part = Part(start: history.firstSequence(under: node.index), messages: unsettled(at: node))
        } else if isScope(node) {
            part = combineChildren(of: node, isInPastIteration: isInPastIteration || isPast)
            applyEnd(of: node, to: &part)
        } else {
            part = Part(start: history.firstSequence(under: node.index), work: work(ofOperation: node))
        }
        // The iteration has continued after these rollbacks, so they are part of its result.
        if isInPastIteration, hasReversedItself(node) { part.work.hasReversal = false }
        if isPast { part.messages = unprocessed(part.messages, in: node) }
        return part
    }

    private func isScope(_ node: Node) -> Bool {
        if let kind = history.recordedOperation(at: node)?.kind { return kind.isScope || kind == .iteration }
        // A reversible step has its rollback before it has an entry.
        return rollback(of: node) == nil
    }

    private func rollback(of operation: Node) -> Node? {
        history.rollback(of: operation).flatMap {
            history.recordedOperation(at: $0)?.kind == .rollback ? $0 : nil
        }
    }

    // MARK: Operations

    private func unsettled(at next: Node) -> [Found] {
        guard case .next(_, let taken?)? = history.recordedOperation(at: next),
            let scope = history.parent(of: next)
        else { return [] }
        return taken.enumerated().compactMap { index, message in
            guard history.items[Int(next.index)].children[.iteration(UInt64(index))] == nil else {
                return nil
            }
            return Found(
                delivery: MessageFates.Delivery(message: message, next: next, index: index, scope: scope))
        }
    }

    private func work(ofOperation node: Node) -> RemainingWork {
        if let rollback = rollback(of: node) { return work(reversedBy: rollback) }
        guard let entry = history.entry(at: node) else { return RemainingWork() }
        if entry.operation == .checkpoint { return RemainingWork(hasCheckpoint: true) }
        if entry.operation.hasIrreversibleResult {
            return RemainingWork(firstLasting: entry.sequence, isFinal: true)
        }
        let isLasting: Bool = entry.operation.mayHaveTakenEffect(isFailure: run.isFailure)
        return RemainingWork(firstLasting: isLasting ? entry.sequence : nil)
    }

    private func work(reversedBy rollback: Node) -> RemainingWork {
        guard run.mayHaveEffect(rollback) else { return RemainingWork() }
        let rollbacks = Rollbacks(in: history)
        if rollbacks.isPending(rollback) {
            return willRun(rollback) ? RemainingWork(hasReversal: true) : RemainingWork(isFinal: true)
        }
        let isOwed: Bool = history.recordedOperation(at: rollback)?.rollbackStatus?.isOwed == true
        return RemainingWork(isFinal: isOwed || childKeepsWork(after: rollback), hasReversal: true)
    }

    private func childKeepsWork(after rollback: Node) -> Bool {
        guard history.parent(of: rollback).flatMap(history.recordedOperation)?.startsChild == true,
            case .answered(let reply)? = Rollbacks(in: history).calls(of: rollback).last?.state
        else { return false }
        return run.childKeepsWork(reply)
    }

    // MARK: Scopes

    private func combineChildren(of scope: Node, isInPastIteration: Bool) -> Part {
        let branches: [BranchRecord] = history.recordedOperation(at: scope)?.branches ?? []
        let records = Dictionary(branches.map { (PathComponent.name($0.name), $0) }) { first, _ in first }
        var children: [Part] = history.items[Int(scope.index)].children.map { component, index in
            var child: Part = examine(history.node(index), isInPastIteration: isInPastIteration)
            applyOutcome(records[component], of: history.node(index), to: &child)
            return child
        }
        children.sort { $0.start > $1.start }
        let isFork: Bool = history.isFork(scope.index)
        var whole = Part(start: min(children.last?.start ?? .max, history.sequence(of: scope) ?? .max))
        for var child in children {
            for index in child.messages.indices where !isFork {
                child.messages[index].work = child.messages[index].work.followed(by: whole.work)
            }
            whole.messages += child.messages
            whole.work = isFork ? child.work.beside(whole.work) : child.work.followed(by: whole.work)
        }
        return whole
    }

    /// - Parameter record: The outcome of `node`, if it is a branch of a fork that has ended.
    private func applyOutcome(_ record: BranchRecord?, of node: Node, to part: inout Part) {
        if part.messages.isEmpty { return }
        var hasFailed: Bool = history.has(.holdsMessages, at: node)
        if let record {
            // A stop message has had its effect once it has ended its race.
            if record.role == .stop, record.hasCompleted { part.messages = [] }
            hasFailed = record.hasFailed
        }
        for index in part.messages.indices where hasFailed { part.messages[index].hasFailed = true }
    }

    private func applyEnd(of scope: Node, to part: inout Part) {
        if case .loop? = history.recordedOperation(at: scope) {
            if history.has(.finalIterations, at: scope) { part.work.isFinal = true }
            if ScopeOutcomes(in: history).hasPrunedIterations(scope) {
                part.work = part.work.beside(RemainingWork(firstLasting: part.start))
            }
        }
        guard let handler = MessageHandlers(in: history).handler(in: scope) else { return }
        if history.isHandled(scope.index) {
            part.messages = []
            part.work.makeFinal(before: .max)
            return
        }
        let lastReply: UInt64 = lastReply(in: scope) ?? 0
        let hasFailed: Bool = history.recordedOperation(at: handler) != nil
        part.work.makeFinal(before: lastReply)
        for index in part.messages.indices {
            part.messages[index].work.makeFinal(before: lastReply)
            if hasFailed { part.messages[index].hasFailed = true }
        }
    }

    /// Returns the sequence number of the last reply to a message that an iteration has taken.
    private func lastReply(in iteration: Node) -> UInt64? {
        let replies: [UInt64] = history.takenMessages(in: iteration).compactMap { next, index, message in
            guard run.mayBeAnswered(message),
                let child = history.items[Int(next.index)].children[.iteration(UInt64(index))],
                let entry = history.items[Int(child)].entry, case .completion = entry.operation
            else { return nil }
            return entry.sequence
        }
        return replies.max()
    }

    // MARK: Iterations after which a loop has continued

    private func isPastIteration(_ node: Node) -> Bool {
        guard case .iteration(let number) = history.items[Int(node.index)].component,
            case .loop(let current, _, _)? = history.loop(of: node).flatMap(history.recordedOperation)
        else { return false }
        return number < current
    }

    private func hasReversedItself(_ node: Node) -> Bool {
        if history.noResultMark(of: node) != nil { return true }
        guard case .attempt(.some)? = history.recordedOperation(at: node) else { return false }
        return history.isHandler(node.index) || history.has(.provisional, at: node)
    }

    /// An iteration has processed a message if its work for that message stays, and none of it is reversed.
    private func unprocessed(_ messages: [Found], in iteration: Node) -> [Found] {
        let isSettled: Bool =
            MessageHandlers(in: history).handler(in: iteration) != nil
            || SkippedIterations(in: history).isSkipped(iteration)
        if isSettled { return [] }
        return messages.compactMap { message in
            if message.work.hasReversal { return message }
            guard message.work.isEmpty else { return nil }
            var collected: Found = message
            collected.isCollected = true
            return collected
        }
    }
}
