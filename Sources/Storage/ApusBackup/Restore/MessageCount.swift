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

    var key: Key
    var value: UInt64

    /// Decodes the counts from an inbox or outbox item. Returns an empty array for any other item.
    static func all(
        inItem id: [UInt8], _ body: [UInt8], _ space: ItemSpace, of partition: Int
    ) throws -> [Self] {
        // An ID has one byte for the flow and four for the peer. An outbox ID adds a message number.
        let isInboxItem = space == .inbox && id.count == 5
        let isOutboxItem = space == .outbox && id.count == 13
        guard isInboxItem || isOutboxItem else { return [] }
        let peer = id[1..<5].reduce(0) { $0 << 8 | Int($1) }
        var value = id[5...].reduce(0) { $0 << 8 | UInt64($1) }
        var stages: [Stage] = isInboxItem ? [.received] : [.sent]
        if value == 0 {
            // An item without a message number is a watermark, whose body is a version and the count.
            if isOutboxItem { stages.append(.deleted) }
            var reader = ByteReader(Array(body.dropFirst()))
            value = try reader.varint()
        }
        return stages.map {
            Self(key: Key(stage: $0, flow: id[0], partition: partition, peer: peer), value: value)
        }
    }

    /// Returns the counts that a partition's state store contains.
    static func all(in store: StateStoreCopy, of partition: Int) throws -> [Self] {
        try [ItemSpace.inbox, .outbox].flatMap { space in
            try store.items(of: .partition, space: space).flatMap {
                try all(inItem: $0.id, $0.body, space, of: partition)
            }
        }
    }

    /// Returns the counts that a record changes.
    static func all(in record: SealedRecord) throws -> [Self] {
        guard record.bytes[1] == JournalRecord.Kind.turn.rawValue else { return [] }
        var counts = [Self]()
        var turn = try TurnBody.Reader(record.bytes, from: JournalRecord.headerBytes)
        let partition = Int(record.partition.rawValue)
        while let operation = try turn.next() {
            guard case .ofPartition(.put(let space, let id, let body)) = operation else { continue }
            counts += try all(inItem: id, body, space, of: partition)
            guard space == .completion else { continue }
            // Also count inbox updates in a staged `SplitRecord`, because the restored node may apply them.
            let staged = try TurnBody.decode(Array(body.dropFirst(2)))
            for case .ofPartition(.put(.inbox, let id, let body)) in staged.operations {
                counts += try all(inItem: id, body, .inbox, of: partition)
            }
        }
        return counts
    }
}
