import ApusBase

/// Aligns the message numbers of partitions that were restored to different points in time.
///
/// A sender that was restored to an earlier time than its receiver reuses message numbers, so the receiver
/// would drop new messages as duplicates. Aligning has no effect on a consistent backup. See `OutboxCore` and
/// `InboxCore` for the stored formats.
struct MessageNumberAligner {
    /// The last message number of each stream, by sending partition and stream ID. A stream ID consists of a
    /// direction byte and the receiving partition.
    private var lastSentNumbers: [PartitionID: [[UInt8]: UInt64]] = [:]

    mutating func readOutbox(of partition: PartitionID, at path: String) throws(StoreError) {
        for item in try Self.items(.outbox, at: path) where item.id.count == 13 {
            let number = Self.bigEndian(item.id[5...])
            // Items are sorted, so the final value is the stream's highest message number. Item 0 is not a
            // message: it stores the number of the last deleted message.
            lastSentNumbers[partition, default: [:]][Array(item.id[..<5])] =
                number > 0 ? number : try Self.watermark(item, path)
        }
    }

    /// Lowers each inbox's last received message number if it exceeds the sender's last sent number. Call
    /// `readOutbox` for all partitions first.
    func alignInbox(of partition: PartitionID, at path: String) throws(StoreError) {
        let receiver = [24, 16, 8, 0].map { (shift: UInt32) in
            UInt8(truncatingIfNeeded: partition.rawValue >> shift)
        }
        var lowered: [(id: [UInt8], body: [UInt8])] = []
        for item in try Self.items(.inbox, at: path) where item.id.count == 5 {
            let sender = PartitionID(rawValue: UInt32(Self.bigEndian(item.id[1...])))
            let last = lastSentNumbers[sender]?[[item.id[0]] + receiver] ?? 0
            guard try Self.watermark(item, path) > last else { continue }
            var writer = ByteWriter()
            writer.byte(item.body[0])
            writer.varint(last)
            lowered.append((item.id, writer.bytes))
        }
        guard !lowered.isEmpty else { return }
        do {
            let connection = try Connection(path: path, create: false)
            try connection.transaction { () throws(SQLiteError) in
                for (id, body) in lowered {
                    let update = try connection.statement(
                        "UPDATE item SET body = ?1 WHERE actor = ?2 AND space = ?3 AND id = ?4")
                    try update.bind(copying: body, at: 1)
                    try update.bind(Int64(bitPattern: ActorID.partition.rawValue), at: 2)
                    try update.bind(Int64(ItemSpace.inbox.rawValue), at: 3)
                    try update.bind(copying: id, at: 4)
                    try update.run()
                }
            }
        } catch { throw StoreError(error, what: path, path: path) }
    }

    private static func items(_ space: ItemSpace, at path: String) throws(StoreError) -> [StoredItem] {
        try StateFile(path: path, what: path, isImmutable: true).items(of: .partition, space: space)
    }

    private static func watermark(_ item: StoredItem, _ path: String) throws(StoreError) -> UInt64 {
        var reader = ByteReader(Array(item.body.dropFirst()))
        do { return try reader.varint() } catch { throw .damaged(what: path, detail: "\(error)") }
    }

    private static func bigEndian(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }
}
