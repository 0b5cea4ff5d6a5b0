import ApusBase
import ApusReplicationCore

/// The state of a simulated partition: a counter, and each client's last response for deduplication (A13).
struct SimulatedCounter: Hashable {
    var total: UInt64 = 0
    var lastReplies: [UInt64: (sequence: UInt64, result: UInt64)] = [:]

    struct Change: Hashable {
        var client: UInt64
        var sequence: UInt64
        var result: UInt64

        var bytes: [UInt8] {
            var writer = ByteWriter(capacity: 16)
            writer.varint(client)
            writer.varint(sequence)
            writer.varint(result)
            return writer.bytes
        }
    }

    mutating func apply(_ record: LogRecord) {
        guard let change = Self.change(of: record) else { return }
        total = change.result
        lastReplies[change.client] = (change.sequence, change.result)
    }

    /// Decodes the counter increment in a record. Returns nil if the record is not a valid turn record, such
    /// as the first record of an epoch.
    static func change(of record: LogRecord) -> Change? {
        var outer = ByteReader(record.bytes)
        guard let (journal, _) = try? JournalRecord.decode(&outer, from: record.bytes), journal.kind == .turn
        else { return nil }
        var reader = ByteReader(journal.body)
        guard let client = try? reader.varint(), let sequence = try? reader.varint(),
            let result = try? reader.varint()
        else { return nil }
        return Change(client: client, sequence: sequence, result: result)
    }

    static func == (a: Self, b: Self) -> Bool {
        a.total == b.total && a.lastReplies.mapValues(\.result) == b.lastReplies.mapValues(\.result)
    }

    func hash(into hasher: inout Hasher) { hasher.combine(total) }
}
