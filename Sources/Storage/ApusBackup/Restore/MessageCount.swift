import ApusBase
import ApusStorage

/// The number of messages that one partition has sent to, received from or deleted for another partition, as
/// stored by `OutboxCore` and `InboxCore`.
///
/// A restore is consistent if every message stream has deleted ≤ received ≤ sent (W60). A message that is
/// deleted but not received would be lost, and a message that is received but not sent would be sent again.
struct MessageCount: Sendable {
    enum Stage: Sendable { case sent, received, deleted }

    struct Key: Hashable, Sendable {
        var stage: Stage
        var flow: UInt8
        /// The partition that stores the count.
        var partition: Int
        var peer: Int

        /// The key of the peer's count that this count must not exceed, or nil for a count of sent messages.
        var upperBoundKey: Key? {
            guard stage != .sent else { return nil }
            return Key(
                stage: stage == .deleted ? .received : .sent, flow: flow, partition: peer, peer: partition)
        }
    }

    /// The size of an inbox item's ID: one byte for the flow, and four for the peer.
    static let inboxIDBytes: Int = 5
    /// The size of an outbox item's ID, which adds a message number.
    private static let outboxIDBytes: Int = inboxIDBytes + MemoryLayout<UInt64>.size
    /// The offset of the kind in a journal record's header.
    private static let recordKindOffset: Int = 1
    /// The size of the header before the turn in a staged `SplitRecord`.
    private static let stagedHeaderBytes: Int = 2

    var key: Key
    var value: UInt64

    /// Decodes the counts from an inbox or outbox item. Returns an empty array for any other item.
    static func all(
        inItem id: [UInt8], body: [UInt8], space: ItemSpace, of partition: Int
    ) throws -> [Self] {
        let isInboxItem = space == .inbox && id.count == inboxIDBytes
        let isOutboxItem = space == .outbox && id.count == outboxIDBytes
        guard isInboxItem || isOutboxItem else { return [] }
        // An ID consists of the flow, the peer and, in an outbox, the message number, all big-endian.
        let flow = id[0]
        let peer = id[1..<inboxIDBytes].reduce(0) { $0 << 8 | Int($1) }
        func count(_ stage: Stage, value: UInt64) -> Self {
            Self(key: Key(stage: stage, flow: flow, partition: partition, peer: peer), value: value)
        }
        let messageNumber = id[inboxIDBytes...].reduce(0) { $0 << 8 | UInt64($1) }
        if messageNumber > 0 { return [count(.sent, value: messageNumber)] }
        // An item without a message number is a watermark, whose body is a version and the count.
        var reader = ByteReader(Array(body.dropFirst()))
        let watermark = try reader.varint()
        if isInboxItem { return [count(.received, value: watermark)] }
        // An outbox watermark counts the deleted messages, all of which were also sent.
        return [count(.sent, value: watermark), count(.deleted, value: watermark)]
    }

    /// Returns the counts that a partition's state store contains.
    static func all(in store: StateStoreCopy, of partition: Int) throws -> [Self] {
        try [ItemSpace.inbox, .outbox].flatMap { space in
            try store.items(of: .partition, space: space).flatMap {
                try all(inItem: $0.id, body: $0.body, space: space, of: partition)
            }
        }
    }

    /// Returns the counts that a record changes.
    static func all(in record: SealedRecord) throws -> [Self] {
        let isTurn = record.bytes[recordKindOffset] == JournalRecord.Kind.turn.rawValue
        guard isTurn else { return [] }
        var counts = [Self]()
        var turn = try TurnBody.Reader(record.bytes, from: JournalRecord.headerBytes)
        let partition = Int(record.partition.rawValue)
        while let operation = try turn.next() {
            guard case .ofPartition(.put(let space, let id, let body)) = operation else { continue }
            counts += try all(inItem: id, body: body, space: space, of: partition)
            guard space == .completion else { continue }
            // Also count inbox updates in a staged `SplitRecord`, because the restored node may apply them.
            let staged = try TurnBody.decode(Array(body.dropFirst(stagedHeaderBytes)))
            for case .ofPartition(.put(.inbox, let id, let body)) in staged.operations {
                counts += try all(inItem: id, body: body, space: .inbox, of: partition)
            }
        }
        return counts
    }
}
