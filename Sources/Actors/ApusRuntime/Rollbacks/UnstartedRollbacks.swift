import ApusWorkflowCore

/// Keeps the entries on which the state of a rollback without attempts depends: its operation, and the marks
/// of unused branches. An observer's notification has only the entries that have changed.
struct UnstartedRollbacks {
    private struct Pair {
        var rollback: HistoryEntry
        /// Nil during the first attempt of a step.
        var operation: HistoryEntry?
    }

    /// The pairs by the path of the operation.
    private var pairs: [HistoryPath: Pair] = [:]
    /// The marks by the path of the part that they mark.
    private var marks: [HistoryPath: HistoryEntry] = [:]
    /// The keys of `pairs` and `marks` by sequence number.
    private var paths: [UInt64: HistoryPath] = [:]

    init(in history: [HistoryEntry]) { _ = update(with: history) }

    func operation(of rollback: HistoryEntry) -> HistoryEntry? {
        guard rollback.operation.kind == .rollback, let path = paths[rollback.sequence] else { return nil }
        return pairs[path]?.operation
    }

    /// Returns the mark that has made a rollback due, if there is one.
    func mark(around rollback: HistoryEntry) -> HistoryEntry? {
        guard rollback.operation.kind == .rollback, !marks.isEmpty else { return nil }
        let path: [PathComponent] = rollback.path.components
        return path.indices.lazy.compactMap { marks[HistoryPath(Array(path[..<$0]))] }.first
    }

    /// The time of the last change that can have affected an entry's description.
    func changeTime(of entry: HistoryEntry) -> UInt64 {
        max(entry.recordedAt, operation(of: entry)?.recordedAt ?? 0, mark(around: entry)?.recordedAt ?? 0)
    }

    /// Adds new and changed entries.
    /// - Returns: The unstarted rollbacks whose operations or marks are among `entries`.
    mutating func update(with entries: some Collection<HistoryEntry>) -> [HistoryEntry] {
        var newMarks: Set<UInt64> = []
        for entry in entries {
            if let part = entry.unusedPart {
                marks[part] = entry
                paths[entry.sequence] = part
                newMarks.insert(entry.sequence)
            }
            guard case .rollback(let state, let attempts, _, _) = entry.operation else { continue }
            guard case .retrying = state, attempts == 0 else {
                remove(entry.sequence)
                continue
            }
            let path = HistoryPath(entry.path.components.dropLast())
            pairs[path] = Pair(rollback: entry, operation: pairs[path]?.operation)
            paths[entry.sequence] = path
        }
        guard !pairs.isEmpty else { return [] }
        var affected: [HistoryEntry] = []
        for entry in entries {
            guard let rollback = pairs[entry.path]?.rollback else { continue }
            pairs[entry.path]?.operation = entry
            affected.append(rollback)
        }
        guard !newMarks.isEmpty else { return affected }
        let marked: [HistoryEntry] = pairs.values.map(\.rollback).filter { rollback in
            mark(around: rollback).map { newMarks.contains($0.sequence) } == true
        }
        return affected + marked
    }

    mutating func remove(_ sequence: UInt64) {
        guard let path = paths.removeValue(forKey: sequence) else { return }
        if pairs[path]?.rollback.sequence == sequence { pairs[path] = nil }
        if marks[path]?.sequence == sequence { marks[path] = nil }
    }
}
