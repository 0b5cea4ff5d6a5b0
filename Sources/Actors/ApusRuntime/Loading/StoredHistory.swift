import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// A run's history in the state store. Unless it is loaded for a replay, only its first entries have their
/// values, so that a history of any size can be shown and planned. `whole(_:)` reads the others on demand.
struct StoredHistory {
    /// The size up to which a history that is not replayed keeps its values.
    static let previewBytesMax: Int = 4 << 20
    /// The size up to which a call's reply is kept.
    private static let replyBytesMax: Int = 1 << 10

    private(set) var entries: [HistoryEntry] = []
    private let storage: StoredItems
    /// The sequence number from which entries lack their values.
    private var firstShortened: UInt64 = .max

    /// - Parameters:
    ///   - isPrevious: Whether to read the retained history of the previous run instead.
    ///   - valueBytesMax: The size after which entries lose their values.
    init(
        in storage: StoredItems, _ lineage: RunLineage, isPrevious: Bool = false,
        valueBytesMax: Int = previewBytesMax
    ) throws {
        self.storage = storage
        let first: UInt64 = isPrevious ? lineage.previous?.firstSequence ?? 0 : lineage.firstSequence
        let end: UInt64 = isPrevious ? lineage.firstSequence : .max
        var byteCount: Int = 0
        try storage.forEachItem(in: .history, from: TurnOperation.itemID(first)) { item in
            guard try TurnOperation.itemNumber(item.id) < end else { return .stop }
            let entry: HistoryEntry = try HistoryEntry.decode(item.body)
            byteCount += item.body.count
            if byteCount > valueBytesMax { firstShortened = min(firstShortened, entry.sequence) }
            entries.append(byteCount > valueBytesMax ? Self.shortened(entry) : entry)
            return .more
        }
    }

    /// Wraps entries that are in memory with their values.
    init(_ entries: [HistoryEntry], in storage: StoredItems) {
        self.entries = entries
        self.storage = storage
    }

    /// Returns one of `entries` with its values.
    /// - Throws: `stream.expired` if the run has since changed or deleted the entry.
    func whole(_ entry: HistoryEntry) throws -> HistoryEntry {
        // Shortening changes only finished operations, and no rollback.
        guard entry.sequence >= firstShortened, !entry.operation.isOpen, entry.operation.kind != .rollback
        else { return entry }
        let body: [UInt8]? = try storage.item(TurnOperation.itemID(entry.sequence), in: .history)
        guard let stored = try body.map({ try HistoryEntry.decode($0) }), Self.shortened(stored) == entry
        else {
            throw ActorError(.streamExpired, "the history has changed while it was read; start again")
        }
        return stored
    }

    private static func shortened(_ entry: HistoryEntry) -> HistoryEntry {
        guard !entry.operation.isOpen else { return entry }
        var short: HistoryEntry = entry
        short.operation = entry.operation.withoutValues(shorteningReplies: shortened(reply:))
        return short
    }

    private static func shortened(reply: [UInt8]) -> [UInt8] {
        // Plans read failures, and the reports of children.
        guard reply.count > replyBytesMax, !ReplyRecord.isFailure(reply),
            !ChildRollbackReport.showsRemainingWork(in: reply)
        else { return reply }
        return ReplyRecord.encode(.success(.output(.null)))
    }
}
