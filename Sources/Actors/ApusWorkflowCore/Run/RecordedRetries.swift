/// Reschedules the pending retries that a history records.
enum RecordedRetries {
    /// Reschedules retries to `time`. Unlike `WorkflowCore.record`, it preserves input digests and thus
    /// idempotency keys.
    /// - Returns: The changed entries, in sequence order.
    static func advance(
        in history: inout WorkflowCore, to time: UInt64, onlyRollbacks: Bool
    ) -> [HistoryEntry] {
        var changed: [HistoryEntry] = []
        var unvisited: [(index: Int32, onlyRollbacks: Bool)] = [(WorkflowCore.Node.root.index, onlyRollbacks)]
        while let (index, onlyRollbacks) = unvisited.popLast() {
            let item = history.items[Int(index)]
            // In a cancelled branch or a skipped iteration, only compensations are retried.
            let cancelled = Set(item.entry?.operation.cancelledBranches.map(PathComponent.name) ?? [])
            let hasEnded: Bool =
                onlyRollbacks || SkippedIterations(in: history).isSkipped(history.node(index))
            unvisited += item.children.map { ($0.value, hasEnded || cancelled.contains($0.key)) }
            guard let old = item.entry, !onlyRollbacks || old.operation.kind == .rollback,
                let operation = old.operation.retrying(at: time)
            else { continue }
            let entry = HistoryEntry(
                sequence: old.sequence, path: old.path, recordedAt: time, operation: operation,
                inputDigest: old.inputDigest, generatedValues: old.generatedValues)
            history.items[Int(index)].entry = entry
            changed.append(entry)
        }
        return changed.sorted { $0.sequence < $1.sequence }
    }
}

extension HistoryOperation {
    /// Returns a copy whose retry is due at `time`, or nil if no retry is scheduled after `time`.
    fileprivate func retrying(at time: UInt64) -> HistoryOperation? {
        switch self {
        case .step(.retrying(let due, let interruptions), let attempts, let log, let startedAt),
            .rollback(.retrying(let due, let interruptions), let attempts, let log, let startedAt):
            guard due > time else { return nil }
            let state = StepState.retrying(at: time, interruptions: interruptions)
            return kind == .step
                ? .step(state, attempts: attempts, log: log, startedAt: startedAt)
                : .rollback(RollbackStatus(state), attempts: attempts, log: log, startedAt: startedAt)
        default: return nil
        }
    }
}
