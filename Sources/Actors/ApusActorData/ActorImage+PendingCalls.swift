import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension ActorImage {
    /// Returns the image without calls that await a response. The deleted actor may have consumed those
    /// responses, so the restored run would wait forever.
    package func resolvingPendingCalls() -> ActorImage {
        // The node rejects an entry that is unreadable.
        let entries: [HistoryEntry?] = items.map {
            $0.space == .history ? try? HistoryEntry.decode($0.body) : nil
        }
        let record: RunRecord? = head.flatMap { try? RunRecord.decode($0.run) }
        let calls = PendingCalls(in: entries.compactMap { $0 }, of: record)
        var image: ActorImage = self
        image.items = zip(items, entries).compactMap { item, entry in
            guard var entry else { return item }
            if calls.isDropped(entry.path) { return nil }
            guard let operation = calls.replacements[entry.path] else { return item }
            entry.operation = operation
            return Item(.history, id: item.id, body: entry.encoded())
        }
        return image
    }
}

/// Decides how a restored run continues each call that awaits a response.
private struct PendingCalls {
    private static let reason: String = "the actor was restored without the response to this call"

    private(set) var replacements: [HistoryPath: HistoryOperation] = [:]
    private var dropped: Set<HistoryPath> = []
    private let operations: [HistoryPath: HistoryOperation]
    /// Whether the code only replays, and so sends no call again.
    private let isRunOver: Bool

    init(in entries: [HistoryEntry], of record: RunRecord?) {
        operations = Dictionary(entries.map { ($0.path, $0.operation) }) { _, last in last }
        isRunOver =
            record.map { $0.status == .rollingBack || $0.status.hasEnded || $0.failure != nil } == true
        for entry in entries {
            guard case .call(let sent, _, .waiting) = entry.operation else { continue }
            if case .iteration? = entry.path.components.last {
                retry(sent, ofRollbackAt: entry.path)
            } else if awaitsRollback(entry.path) {
                keepForRollback(sent, of: entry)
            } else {
                // The code sends the call again, and records its rollback again.
                dropped.insert(entry.path)
            }
        }
    }

    /// Whether an entry is a dropped call, or is below one.
    func isDropped(_ path: HistoryPath) -> Bool {
        !dropped.isEmpty && path.prefixes.contains(where: dropped.contains)
    }

    /// Marks the call of a rollback as rejected, and makes the retry due. A retry sends only the rejected
    /// calls, whereas a rollback without calls would commit its turn a second time.
    private mutating func retry(_ sent: SentMessage, ofRollbackAt call: HistoryPath) {
        let rejection: [UInt8] = ReplyRecord.encode(.failure(ActorError(.notRestorable, Self.reason)))
        replacements[call] = .call(sent, deadline: nil, .answered(rejection))
        let rollback = HistoryPath(call.components.dropLast())
        guard case .rollback(.started, let attempts, let log, let startedAt)? = operations[rollback] else {
            return
        }
        replacements[rollback] = .rollback(
            .retrying(at: startedAt), attempts: attempts, log: log, startedAt: startedAt)
    }

    /// Whether a call has a rollback, and the code will not send the call again.
    private func awaitsRollback(_ call: HistoryPath) -> Bool {
        let path: HistoryPath = HistoryPath(call.components + [WorkflowCore.rollbackComponent])
        guard let rollback = operations[path] else { return false }
        if isRunOver || rollback != .unstartedRollback { return true }
        return call.prefixes.contains { [.join, .race].contains(operations[$0]?.kind) }
    }

    /// Keeps a call that may have taken effect, so that its rollback is not forgotten.
    private mutating func keepForRollback(_ sent: SentMessage, of entry: HistoryEntry) {
        let state: CallState
        if entry.operation.startsChild {
            // A child ignores the rollback unless this operation has started it.
            state = .answered(ReplyRecord.encode(.output(Payload(ChildStart.startedResponse))))
        } else {
            // The rollback needs the call's result, so it becomes owed.
            state = .inDoubt(reason: Self.reason)
        }
        replacements[entry.path] = .call(sent, deadline: nil, state)
    }
}

extension HistoryPath {
    /// The paths of the enclosing scopes, followed by this path.
    fileprivate var prefixes: [HistoryPath] {
        components.indices.map { HistoryPath(Array(components[...$0])) }
    }
}
