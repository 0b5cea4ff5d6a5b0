import ApusActorCore
import ApusWorkflowCore

/// Keeps the entries on which the state of a rollback without attempts depends: its operation, the marks of
/// unused branches and failed handlers, and the last wait for a child. It also keeps the responses of
/// children that were rolled back. An observer's notification has only the changed entries.
struct UnstartedRollbacks {
    private struct Pair {
        var rollback: HistoryEntry
        /// Nil during the first attempt of a step.
        var operation: HistoryEntry?
        /// The last `awaitRun` for the child run that the operation has started.
        var lastWait: HistoryEntry?
    }

    /// The pairs by the path of the operation.
    private var pairs: [HistoryPath: Pair] = [:]
    /// The marks by the path of the part that they mark.
    private var marks: [HistoryPath: HistoryEntry] = [:]
    /// The answered calls that roll back a child run, by the path of their rollback.
    private var childResponses: [HistoryPath: HistoryEntry] = [:]
    /// The keys of `pairs`, `marks` and `childResponses` by sequence number.
    private var paths: [UInt64: HistoryPath] = [:]
    /// The keys of the `pairs` that start a child run, by the child's address.
    private var starts: [String: Set<HistoryPath>] = [:]

    init(in history: [HistoryEntry]) { _ = update(with: history) }

    func operation(of rollback: HistoryEntry) -> HistoryEntry? {
        guard rollback.operation.kind == .rollback, let path = paths[rollback.sequence] else { return nil }
        return pairs[path]?.operation
    }

    /// Returns the last `awaitRun` for the child run that a rollback reverses.
    func lastWaitForChild(of rollback: HistoryEntry) -> HistoryEntry? {
        guard rollback.operation.kind == .rollback, let path = paths[rollback.sequence] else { return nil }
        return pairs[path]?.lastWait
    }

    /// Returns the response with which a child run has completed its rollback. Returns nil for any other
    /// rollback, and for one that an operator has completed.
    func responseOfChild(to rollback: HistoryEntry) -> [UInt8]? {
        guard let call = childResponses[rollback.path], call.recordedAt <= rollback.recordedAt else {
            return nil
        }
        return call.operation.recordedResult
    }

    /// Returns the mark that has made a rollback due, if there is one.
    func mark(around rollback: HistoryEntry) -> HistoryEntry? {
        guard rollback.operation.kind == .rollback, !marks.isEmpty else { return nil }
        let path: [PathComponent] = rollback.path.components
        return path.indices.lazy.compactMap { marks[HistoryPath(Array(path[..<$0]))] }.first
    }

    /// The time of the last change that can have affected an entry's description.
    func changeTime(of entry: HistoryEntry) -> UInt64 {
        max(
            entry.recordedAt, operation(of: entry)?.recordedAt ?? 0, mark(around: entry)?.recordedAt ?? 0,
            lastWaitForChild(of: entry)?.recordedAt ?? 0)
    }

    /// Adds new and changed entries.
    /// - Returns: The unstarted rollbacks whose operations, marks or waits for children are among `entries`.
    mutating func update(with entries: some Collection<HistoryEntry>) -> [HistoryEntry] {
        var newMarks: Set<UInt64> = []
        for entry in entries {
            if entry.answersChildRollback {
                let rollback = HistoryPath(entry.path.components.dropLast())
                childResponses[rollback] = entry
                paths[entry.sequence] = rollback
            }
            if let part = entry.unusedPart ?? entry.failedHandler {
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
            pairs[path, default: Pair(rollback: entry)].rollback = entry
            paths[entry.sequence] = path
        }
        guard !pairs.isEmpty else { return [] }
        var affected: [HistoryEntry] = []
        for entry in entries {
            guard let rollback = pairs[entry.path]?.rollback else { continue }
            pairs[entry.path]?.operation = entry
            affected.append(rollback)
            if let child = entry.operation.startedChild { starts[child, default: []].insert(entry.path) }
        }
        affected += updateWaitsForChildren(with: entries)
        guard !newMarks.isEmpty else { return affected }
        let marked: [HistoryEntry] = pairs.values.map(\.rollback).filter { rollback in
            mark(around: rollback).map { newMarks.contains($0.sequence) } == true
        }
        return affected + marked
    }

    /// - Returns: The unstarted rollbacks whose children are awaited in `entries`.
    private mutating func updateWaitsForChildren(
        with entries: some Collection<HistoryEntry>
    ) -> [HistoryEntry] {
        guard !starts.isEmpty else { return [] }
        var affected: [HistoryEntry] = []
        for entry in entries {
            guard case .call(let sent, _, _) = entry.operation, sent.request == .awaitRun else { continue }
            for path in starts[sent.target] ?? [] {
                guard let pair = pairs[path], let latest = pair.lastWait ?? pair.operation,
                    entry.sequence >= latest.sequence
                else { continue }
                pairs[path]?.lastWait = entry
                affected.append(pair.rollback)
            }
        }
        return affected
    }

    private mutating func removePair(at path: HistoryPath) {
        guard let child = pairs.removeValue(forKey: path)?.operation?.operation.startedChild else { return }
        starts[child]?.remove(path)
        if starts[child]?.isEmpty == true { starts[child] = nil }
    }

    mutating func remove(_ sequence: UInt64) {
        guard let path = paths.removeValue(forKey: sequence) else { return }
        if pairs[path]?.rollback.sequence == sequence { removePair(at: path) }
        if marks[path]?.sequence == sequence { marks[path] = nil }
        if childResponses[path]?.sequence == sequence { childResponses[path] = nil }
    }
}

extension HistoryEntry {
    /// If this entry records the failure of a consumer's handler, its path. All rollbacks in it are then due.
    fileprivate var failedHandler: HistoryPath? {
        guard case .attempt(.some) = operation, path.components.last == .handler else { return nil }
        return path
    }

    fileprivate var answersChildRollback: Bool {
        guard case .call(let sent, _, .answered) = operation else { return false }
        return sent.endsChild
    }
}
