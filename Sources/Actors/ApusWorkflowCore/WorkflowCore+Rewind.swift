/// The plan for rewinding a run to an operation. It deletes that operation and all later ones from the
/// history.
package struct RunRewind: Hashable, Sendable {
    /// The operation at which the run resumes.
    package var target: HistoryPath
    /// The changes to the history.
    package var recovery = RunRecovery()
    /// Messages to requeue, because the run will receive them again.
    package var messagesToRequeue: [TakenMessage] = []
}

/// The reason why a run cannot be rewound to an operation.
package enum RewindRejection: Error, Hashable, Sendable, CustomStringConvertible {
    case notFound(String, known: [HistoryPath])
    /// The target is in a finished iteration of `loop` whose initial state is no longer recorded.
    case iterationFinished(HistoryPath, loop: HistoryPath)
    /// The target is in a join or race that cancelled some branches, whose messages may have been delivered
    /// elsewhere.
    case branchesCancelled(HistoryPath, fork: HistoryPath)
    /// The step at this path precedes the rewind target and has already been compensated.
    case undone(HistoryPath)

    package var description: String {
        switch self {
        case .notFound(let name, let known):
            "the history has no operation \"\(name)\"; the most recent operations are "
                + known.map { "\"\($0)\"" }.joined(separator: ", ")
        case .iterationFinished(let path, let loop):
            """
            "\(path)" is in a finished iteration whose initial state is not recorded; rewind to an \
            operation in the last iteration, or to the start of loop "\(loop)"
            """
        case .branchesCancelled(let path, let fork):
            """
            "\(path)" is in a finished join or race with abandoned branches; rewind to the start of \
            "\(fork)"
            """
        case .undone(let step):
            """
            step "\(step)" was rolled back, or its rollback has begun, so the run cannot resume after it; \
            rewind to that step or an earlier one
            """
        }
    }
}

extension WorkflowCore {
    /// Plans a rewind. The full history must have just been restored.
    /// - Parameters:
    ///   - name: the operation's full path, or a name, which selects the last operation with that name.
    ///   - time: the time of the rewind.
    ///   - isQueued: returns whether the message with this number is in one of the actor's queues.
    package func planRewind(
        to name: String, at time: UInt64, isQueued: (UInt64) -> Bool
    ) throws(RewindRejection) -> RunRewind {
        guard let target = operation(named: name) else {
            let known = entries.filter { !$0.isAttachment }.suffix(5).map(\.path)
            throw .notFound(name, known: known)
        }
        var rewind = RunRewind(target: path(of: node(target)))
        drop(target, &rewind)
        var child = target
        while child > 0 {
            let scope = items[Int(child)].parent
            if !isFork(scope) {
                let began = firstSequence(under: child)
                for sibling in items[Int(scope)].children.values
                where sibling != child && firstSequence(under: sibling) > began {
                    // A loop records its pruned rollbacks late, but their operations precede the target.
                    let isEarlierWork: Bool =
                        items[Int(sibling)].entry?.operation.kind == .pruned
                        && items[Int(child)].component != .iteration(0)
                    if !isEarlierWork { drop(sibling, &rewind) }
                }
                for (next, _, _) in takenMessages(in: node(scope)) {
                    if let mark = processedMark(of: next) { drop(mark.index, &rewind) }
                }
            }
            if scope > 0 { try reopen(scope, around: child, at: time, &rewind) }
            child = scope
        }
        if let step = compensatedStep(besides: rewind.recovery.deletedSequences) { throw .undone(step) }
        withdrawDueRollbacks(&rewind)
        collectMessagesToRequeue(&rewind, isQueued)
        return rewind
    }

    private func operation(named name: String) -> Int32? {
        let places = items.indices.dropFirst().map { Int32($0) }.filter { place in
            let item = items[Int(place)]
            guard item.parent >= 0, case .name(let own) = item.component else { return false }
            guard item.entry != nil || !item.children.isEmpty else { return false }
            if item.entry?.isAttachment == true { return false }
            return own == name || path(of: node(place)).description == name
        }
        let exact = places.filter { path(of: node($0)).description == name }
        return (exact.isEmpty ? places : exact).max { firstSequence(under: $0) < firstSequence(under: $1) }
    }

    /// Returns whether a node's children are branches.
    func isFork(_ index: Int32) -> Bool {
        guard index > 0 else { return false }
        switch items[Int(index)].entry?.operation {
        case .join, .race: return true
        // A sequential scope has at most one child without an entry, so several such children must be
        // branches.
        case nil: return items[Int(index)].children.values.count { items[Int($0)].entry == nil } > 1
        default: return false
        }
    }

    // MARK: Deleting entries

    private func drop(_ index: Int32, _ rewind: inout RunRewind) {
        if let entry = items[Int(index)].entry { rewind.recovery.deletedSequences.insert(entry.sequence) }
        for child in items[Int(index)].children.values { drop(child, &rewind) }
    }

    /// Resets the remaining compensations that are due but have not begun, because their scope may now
    /// succeed. A scope that still fails marks them again.
    private func withdrawDueRollbacks(_ rewind: inout RunRewind) {
        for var entry in rollbacks(under: .root).compactMap(entry(at:)) {
            guard case .rollback(.retrying(at: 1..., _), attempts: 0, _, _) = entry.operation,
                !rewind.recovery.deletedSequences.contains(entry.sequence),
                // A step that remains without a result must still be reversed.
                let step = node(at: entry.path).flatMap(parent), noResultMark(of: step) == nil
            else { continue }
            entry.operation = .unstartedRollback
            rewind.recovery.changedEntries.append(entry)
        }
    }

    /// Reopens a scope that contains the rewind target.
    private func reopen(
        _ scope: Int32, around child: Int32, at time: UInt64, _ rewind: inout RunRewind
    ) throws(RewindRejection) {
        guard let entry = items[Int(scope)].entry else { return }
        switch entry.operation {
        case .attempt, .join, .race:
            guard entry.operation.cancelledBranches.isEmpty else {
                throw .branchesCancelled(rewind.target, fork: entry.path)
            }
            rewind.recovery.deletedSequences.insert(entry.sequence)
            if isFork(scope) { rewind.recovery.deletedSequences.formUnion(branchMarks(of: scope)) }
        case .loop(let current, let state, let result):
            guard case .iteration(let number) = items[Int(child)].component else { return }
            guard number != current || result != nil else { return }
            if number == 0 {
                // Delete the loop's entry. The first iteration takes its initial state from the code.
                rewind.recovery.deletedSequences.insert(entry.sequence)
                return
            }
            var start = state
            if case .iteration(_, let recorded)? = items[Int(child)].entry?.operation {
                start = recorded
            } else if !state.isEmpty || result != nil {
                throw .iterationFinished(rewind.target, loop: entry.path)
            }
            let reopened = HistoryOperation.loop(iteration: number, state: start, result: nil)
            rewind.recovery.changedEntries.append(
                HistoryEntry(
                    sequence: entry.sequence, path: entry.path, recordedAt: time, operation: reopened,
                    inputDigest: (items[Int(child)].entry ?? entry).inputDigest,
                    generatedValues: entry.generatedValues))
        default: break
        }
    }

    /// Finds a step that would remain in the history although it was compensated for an uncaught failure.
    /// Even a failed or interrupted compensation may have had its effect.
    /// - Parameter owed: The rollbacks that count as begun, even if they were abandoned before an attempt.
    func compensatedStep(besides deleted: Set<UInt64>, owed: Set<UInt64> = []) -> HistoryPath? {
        for (index, item) in items.enumerated() {
            guard let entry = item.entry, !deleted.contains(entry.sequence),
                case .rollback(_, let attempts, _, _) = entry.operation,
                attempts > 0 || !entry.operation.isOpen || owed.contains(entry.sequence),
                !isCaught(Int32(index), besides: deleted), !Rollbacks(in: self).isOwedList(node(Int32(index)))
            else { continue }
            return HistoryPath(entry.path.components.dropLast())
        }
        return nil
    }

    /// Collects the messages that the run will receive again, except those that are already queued.
    private func collectMessagesToRequeue(_ rewind: inout RunRewind, _ isQueued: (UInt64) -> Bool) {
        var returned: [UInt64: TakenMessage] = [:]
        for (index, item) in items.enumerated() {
            guard let entry = item.entry, rewind.recovery.deletedSequences.contains(entry.sequence),
                case .next(_, let messages?) = entry.operation
            else { continue }
            for (number, message) in messages.enumerated() where !isQueued(message.number) {
                var message = message
                let completion = items[index].children[.iteration(UInt64(number))]
                // Drop the requester of a completed message, because it has already received its response.
                if completion.flatMap({ items[Int($0)].entry }) != nil { message.requester = nil }
                if let other = returned[message.firstNumber],
                    (other.number, other.deliveryCount) < (message.number, message.deliveryCount)
                {
                    continue
                }
                returned[message.firstNumber] = message
            }
        }
        rewind.messagesToRequeue = returned.values.sorted { $0.number < $1.number }
    }
}
