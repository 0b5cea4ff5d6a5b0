/// The history changes that resume a failed or stalled run. A replay then reaches the operation at which the
/// run stopped, and retries it with a fresh retry budget.
package struct RunRecovery: Hashable, Sendable {
    /// Entries that replace the stored entries with the same sequence numbers.
    package var changedEntries: [HistoryEntry] = []
    /// The sequence numbers of entries to delete.
    package var deletedSequences: Set<UInt64> = []
    /// The numbers of the messages to move from the queues back to the run: dead letters, and messages that
    /// cancelled branches requeued.
    package var reclaimedMessages: Set<UInt64> = []
    /// The operations that are executed again.
    package var reopenedPaths: [HistoryPath] = []
    /// The steps among `reopenedPaths` that keep their results, and repeat only their commit turns.
    package var reopenedCommits: Set<HistoryPath> = []

    /// Returns the paths of the operations that are deleted entirely. It excludes scopes that still contain
    /// an entry, because those are only reopened.
    package func discardedPaths(in entries: [HistoryEntry]) -> [HistoryPath] {
        var reopened: Set<[PathComponent]> = []
        for entry in entries where !deletedSequences.contains(entry.sequence) {
            var scope = entry.path.components.dropLast()
            while !scope.isEmpty, reopened.insert(Array(scope)).inserted { scope.removeLast() }
        }
        return entries.filter { deletedSequences.contains($0.sequence) }.map(\.path)
            .filter { !reopened.contains($0.components) }
    }

    /// Returns the history with these changes applied.
    package func applied(to entries: [HistoryEntry]) -> [HistoryEntry] {
        let replacements = Dictionary(changedEntries.map { ($0.sequence, $0) }, uniquingKeysWith: { $1 })
        return entries.filter { !deletedSequences.contains($0.sequence) }.map {
            replacements[$0.sequence] ?? $0
        }
    }
}

/// The reason why a failed run cannot be recovered.
package enum RecoveryRejection: Error, Hashable, Sendable, CustomStringConvertible {
    /// The steps at these paths were already compensated.
    case undone([HistoryPath])
    /// The step's body succeeded and only its commit turn failed, but its result was not kept.
    case effectSucceeded(HistoryPath)
    /// The branch at this path requeued the message with this number, and another part of the run has since
    /// received it.
    case messageTaken(UInt64, HistoryPath)
    /// The failure of the operation at this path did not end the run directly, and the code is unchanged.
    case caught(HistoryPath)

    package var description: String {
        switch self {
        case .undone(let steps):
            """
            the run was rolled back (\(Self.list(steps))) and cannot be recovered; `rewind` it to the \
            first of these operations, or to an earlier step that supplied one of their inputs, to keep its \
            earlier work, or use `restart --rollback` to run it from the start
            """
        case .effectSucceeded(let step):
            """
            the effect of step "\(step)" succeeded and only its commit turn failed; another attempt would \
            repeat the effect; if that is safe, use `rewind` to that step
            """
        case .messageTaken(let number, let branch):
            """
            branch "\(branch)" had received message \(number), which now belongs to another part of the \
            run; use `restart`, or `rewind` to the start of the join or race
            """
        case .caught(let path):
            """
            nothing can be retried, because the failure of "\(path)" was caught, or ended the body of \
            `withDeadline` or `run(until:)`; use `restart --rollback`, or `rewind` to the first operation \
            that must run again
            """
        }
    }

    private static func list(_ paths: [HistoryPath]) -> String {
        paths.prefix(5).map { "\"\($0)\"" }.joined(separator: ", ") + (paths.count > 5 ? ", …" : "")
    }
}

extension WorkflowCore {
    /// Finds the operation at which the run failed, and returns the changes that retry it. The full history
    /// must have just been restored.
    ///
    /// A scope is sequential, so it failed at its last operation: an exhausted step, a failed turn or call,
    /// or a nested scope that failed in the same way. A failure followed by other operations was caught, and
    /// is left unchanged. If there is no failed operation, the code itself threw, and a replay reaches that
    /// point again.
    /// - Parameters:
    ///   - time: the time of the recovery.
    ///   - isFailure: returns whether a call's recorded response is an error.
    ///   - isQueued: returns whether the message with this number is in one of the actor's queues.
    package func recovery(
        at time: UInt64, isFailure: ([UInt8]) -> Bool, isQueued: (UInt64) -> Bool
    ) throws(RecoveryRejection) -> RunRecovery {
        var search = RecoverySearch(time: time, receiveCounts: RecoverySearch.receiveCounts(in: self))
        try reopen(lastIn: 0, &search, isFailure)
        let undone = compensatedSteps(besides: search.recovery.deletedSequences)
        guard undone.isEmpty else { throw .undone(undone) }
        for scope in search.resumedBranches { try reclaimMessages(in: scope, &search, isQueued) }
        return search.recovery
    }

    /// Returns the race with a winner that is the last operation of a failed run, if nothing can be retried.
    func finalRace(isFailure: ([UInt8]) -> Bool) -> Node? {
        var search = RecoverySearch(time: 0, receiveCounts: [:])
        let canRetry: Bool? = try? reopen(lastIn: 0, &search, isFailure)
        return canRetry == false ? search.wonRace.map(node) : nil
    }

    /// Returns the latest step, turn or call that failed, whether or not the code caught the failure.
    package func lastFailedOperation(isFailure: ([UInt8]) -> Bool) -> HistoryPath? {
        let failed = entries.last { entry in
            switch entry.operation {
            case .step(.failed, _, _, _), .step(.uncommitted, _, _, _), .step(.commitPending, _, _, _),
                .turn(.failed):
                true
            case .call(_, _, .answered(let reply)): isFailure(reply)
            default: false
            }
        }
        return failed?.path
    }

    /// Returns the changes that reset the consecutive crash counts of a quarantined run's steps.
    package func resettingCrashes(at time: UInt64, type: String, by resetMarker: FailureRecord) -> RunRecovery
    {
        var recovery = RunRecovery()
        let resetMarker = AttemptRecord(startedAt: time, endedAt: time, failure: resetMarker)
        for entry in entries {
            switch entry.operation {
            case .step(.retrying, _, var log, _), .rollback(.retrying, _, var log, _):
                guard log.lastFailure?.type == type else { continue }
                log.append(resetMarker)
                recovery.retry(entry, at: time, log)
                recovery.reopenedPaths.append(entry.path)
            default: continue
            }
        }
        return recovery
    }

    // MARK: Finding the failed operation

    @discardableResult
    private func reopen(
        lastIn scope: Int32, _ search: inout RecoverySearch, _ isFailure: ([UInt8]) -> Bool
    ) throws(RecoveryRejection) -> Bool {
        let children = items[Int(scope)].children.values.filter {
            items[Int($0)].entry?.isNoResultMark != true && items[Int($0)].entry?.operation != .processed
        }
        guard let last = children.max(by: { firstSequence(under: $0) < firstSequence(under: $1) }) else {
            return false
        }
        guard let entry = items[Int(last)].entry else {
            let first = items[Int(last)].children[.iteration(0)]
            return try reopen(lastIn: first ?? last, &search, isFailure)
        }
        switch entry.operation {
        case .step(.failed(let failure, _), let attempts, let log, _):
            // If the step's error differs from that of its last failed attempt, the body succeeded and the
            // commit turn failed.
            guard attempts == 0 || log.lastFailure == failure.withoutValue else {
                throw .effectSucceeded(entry.path)
            }
            search.recovery.retry(entry, at: search.time, log)
            search.recovery.reopenedPaths.append(entry.path)
            deleteAll(under: last, &search)
        case .step(.uncommitted(let value, let failure), _, _, _):
            search.recovery.repeatCommit(of: entry, with: value, after: failure.message)
        case .step(.commitPending(let value, let reason), _, _, _):
            search.recovery.repeatCommit(of: entry, with: value, after: reason)
        case .turn(.failed): search.recovery.reopen(entry)
        case .call(_, _, .answered(let reply)):
            guard isFailure(reply) else { return false }
            search.recovery.reopen(entry)
        case .attempt(.some):
            guard try reopen(lastIn: last, &search, isFailure) else { return false }
            search.recovery.deletedSequences.insert(entry.sequence)
        case .loop(let iteration, _, nil):
            guard let current = items[Int(last)].children[.iteration(iteration)] else { return false }
            return try reopen(lastIn: current, &search, isFailure)
        case .join(let branches): return try reopen(branches, of: last, entry, &search, isFailure)
        case .race(let branches):
            guard !branches.contains(where: \.hasCompleted) else {
                search.wonRace = last
                return false
            }
            return try reopen(branches, of: last, entry, &search, isFailure)
        default: return false
        }
        return true
    }

    /// Reopens a failed join or race, so that each branch resumes where it stopped.
    private func reopen(
        _ branches: [BranchRecord], of fork: Int32, _ entry: HistoryEntry, _ search: inout RecoverySearch,
        _ isFailure: ([UInt8]) -> Bool
    ) throws(RecoveryRejection) -> Bool {
        var isFound = false
        for branch in branches {
            guard let scope = items[Int(fork)].children[.name(branch.name)] else { continue }
            if case .failed = branch.outcome, try reopen(lastIn: scope, &search, isFailure) { isFound = true }
        }
        guard isFound else { return false }
        search.recovery.deletedSequences.insert(entry.sequence)
        search.recovery.deletedSequences.formUnion(branchMarks(of: fork))
        search.resumedBranches += branches.filter { !$0.hasCompleted }
            .compactMap { items[Int(fork)].children[.name($0.name)] }
        return true
    }

    private func deleteAll(under index: Int32, _ search: inout RecoverySearch) {
        for child in items[Int(index)].children.values {
            if let entry = items[Int(child)].entry { search.recovery.deletedSequences.insert(entry.sequence) }
            deleteAll(under: child, &search)
        }
    }

    // MARK: Compensations

    /// Returns the operations that were compensated for an uncaught failure, so that the run cannot resume.
    /// Even a failed compensation may have had its effect.
    private func compensatedSteps(besides deleted: Set<UInt64>) -> [HistoryPath] {
        let rollbacks = Rollbacks(in: self)
        let ended = rollbacks.all.filter { rollbacks.mayHaveRun($0) && !isCaught($0.index, besides: deleted) }
        return ended.map { rollbacks.reference(to: $0).operation }
    }

    /// Returns whether a compensation ran for only a part of the run: a failed `attempt` scope or reversible
    /// step, an unused branch, or a step that a join or race interrupted. Returns false if it belongs to a
    /// rollback of the whole run. Entries in `deleted` are ignored.
    func isCaught(_ index: Int32, besides deleted: Set<UInt64>) -> Bool {
        var wasInterrupted = belongsToUnfinishedStep(index)
        var index = items[Int(index)].parent
        if let mark = noResultMark(of: node(index)), !deleted.contains(mark.sequence) {
            if case .step(.failed, _, _, _)? = items[Int(index)].entry?.operation { return true }
            wasInterrupted = true
        }
        while index > 0 {
            let skipMark: HistoryEntry? = SkippedIterations(in: self).mark(of: node(index))
            if let skipMark, !deleted.contains(skipMark.sequence) { return true }
            // A branch has no entry of its own.
            if items[Int(index)].entry == nil, let mark = noResultMark(of: node(index)),
                !deleted.contains(mark.sequence)
            {
                return true
            }
            if isHandler(index) { wasInterrupted = true }
            if let entry = items[Int(index)].entry, !deleted.contains(entry.sequence) {
                if case .attempt(.some) = entry.operation { return true }
                if wasInterrupted, !entry.operation.cancelledBranches.isEmpty { return true }
            }
            index = items[Int(index)].parent
        }
        return false
    }

    // MARK: Messages of branches

    /// Takes back the messages that a branch requeued when it was cancelled, so that the branch can resume.
    /// Throws if another part of the run has since received any of them.
    private func reclaimMessages(
        in scope: Int32, _ search: inout RecoverySearch, _ isQueued: (UInt64) -> Bool
    ) throws(RecoveryRejection) {
        for child in items[Int(scope)].children.values {
            if case .next(_, let messages?)? = items[Int(child)].entry?.operation {
                for (index, message) in messages.enumerated() {
                    guard search.receiveCounts[message.number, default: 0] < 2 else {
                        throw .messageTaken(message.number, path(of: node(scope)))
                    }
                    guard isQueued(message.number),
                        let place = items[Int(child)].children[.iteration(UInt64(index))],
                        let completion = items[Int(place)].entry
                    else { continue }
                    search.recovery.deletedSequences.insert(completion.sequence)
                    search.recovery.reclaimedMessages.insert(message.number)
                }
            }
            try reclaimMessages(in: child, &search, isQueued)
        }
    }
}

/// The intermediate state of a recovery.
private struct RecoverySearch {
    let time: UInt64
    let receiveCounts: [UInt64: Int]
    var recovery = RunRecovery()
    /// The uncompleted branches that will resume.
    var resumedBranches: [Int32] = []
    /// The race at which the search has stopped because it has a winner.
    var wonRace: Int32?

    /// Returns the number of times that the run has received each message, by message number.
    static func receiveCounts(in history: WorkflowCore) -> [UInt64: Int] {
        var counts: [UInt64: Int] = [:]
        for item in history.items {
            guard case .next(_, let messages?)? = item.entry?.operation else { continue }
            for message in messages { counts[message.number, default: 0] += 1 }
        }
        return counts
    }
}

extension RunRecovery {
    /// Schedules an immediate retry of a step or compensation. Its earlier attempts no longer count against
    /// the retry limit.
    fileprivate mutating func retry(
        _ entry: HistoryEntry, at time: UInt64, _ log: AttemptLog
    ) {
        let operation: HistoryOperation
        switch entry.operation {
        case .step(_, let attempts, _, let startedAt):
            operation = .step(
                .retrying(at: 0, interruptions: attempts), attempts: attempts, log: log,
                startedAt: startedAt)
        case .rollback(_, let attempts, _, let startedAt):
            operation = .rollback(
                .retrying(at: 0, interruptions: attempts), attempts: attempts, log: log,
                startedAt: startedAt)
        default: return
        }
        changedEntries.append(
            HistoryEntry(
                sequence: entry.sequence, path: entry.path, recordedAt: time, operation: operation,
                inputDigest: entry.inputDigest, generatedValues: entry.generatedValues))
    }

    /// Makes the replay repeat only the commit turn of a step whose body has returned `value`.
    fileprivate mutating func repeatCommit(of entry: HistoryEntry, with value: [UInt8], after cause: String) {
        guard case .step(_, let attempts, let log, let startedAt) = entry.operation else { return }
        var reopened: HistoryEntry = entry
        reopened.operation = .step(
            .commitPending(value: value, reason: cause), attempts: attempts, log: log, startedAt: startedAt)
        changedEntries.append(reopened)
        reopenedPaths.append(entry.path)
        reopenedCommits.insert(entry.path)
    }

    /// Deletes an operation's entry, so that the replay executes it again.
    fileprivate mutating func reopen(_ entry: HistoryEntry) {
        deletedSequences.insert(entry.sequence)
        reopenedPaths.append(entry.path)
    }
}

extension BranchRecord {
    var hasCompleted: Bool { if case .completed = outcome { true } else { false } }
}
