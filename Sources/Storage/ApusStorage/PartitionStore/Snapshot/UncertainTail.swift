import ApusBase
import ApusReplicationCore
import Foundation

/// Turns that the cluster lacks, and that may or may not have been acknowledged (R270). A node stores them
/// as JSON for the operator, and never reads the file.
package struct UncertainTail: Encodable, Sendable {
    struct Turn: Encodable, Sendable {
        var position: UInt64
        var time: String
        /// Nil if the turn changed only the partition's own items.
        var actor: String?
        /// The actor's state after the turn, if the turn changed it.
        var state: String?
        /// The whole `JournalRecord`.
        var record: Data
    }

    static let lifetimeDays: Int = 30
    private static let loggedActorsMax: Int = 20

    let partition: UInt32
    private(set) var turns: [Turn] = []

    /// - Parameter storedAddress: looks up an actor that the records do not create.
    init(
        _ records: [LogRecord], of partition: PartitionID, after position: LogPosition,
        storedAddress: (ActorID) -> ActorAddress?
    ) throws(WireError) {
        self.partition = partition.rawValue
        var created: [ActorID: ActorAddress] = [:]
        for record in records where !SealedRecord(record, in: partition).startsEpoch {
            var coalescer = TurnCoalescer()
            try coalescer.add(
                position: record.mark.position, body: record.bytes, from: JournalRecord.headerBytes)
            let change: TurnCoalescer.Change? = coalescer.finish().last { $0.id != .partition }
            if let change, let creation = change.creation { created[change.id] = creation.address }
            guard record.mark.position > position else { continue }
            let date = Date(timeIntervalSince1970: Double(record.time) / 1e6)
            let time: String = date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
            var turn = Turn(position: record.mark.position.rawValue, time: time, record: Data(record.bytes))
            if let change {
                let address: ActorAddress? = created[change.id] ?? storedAddress(change.id)
                turn.actor = address?.description ?? "actor \(change.id.rawValue)"
                turn.state = change.state.flatMap { String(validating: $0, as: UTF8.self) }
            }
            turns.append(turn)
        }
    }

    func encoded() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(self))
    }

    /// Returns the log message for a tail that is stored at `path`, or nil if there are no turns.
    func warning(path: String) -> String? {
        guard let first = turns.first, let last = turns.last else { return nil }
        let actors: [String] = Set(turns.compactMap(\.actor)).sorted()
        let names: String = actors.isEmpty ? "none" : actors.abridged(to: Self.loggedActorsMax)
        return """
            partition \(partition) continued without this node's last changes, from \(first.time) to \
            \(last.time) (actors: \(names)); they were not acknowledged, unless another node's disk was \
            restored or a promotion was forced; \(path) keeps them for \(Self.lifetimeDays) days
            """
    }
}
