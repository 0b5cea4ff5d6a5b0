import ApusBase

/// A batch of replication messages for many partitions, sent from one node to another.
///
/// Layout: `version u8 | count varint | count x (partition varint, kind u8, message)`.
///
/// Records are complete encoded `JournalRecord` values. The receiver verifies each checksum and recomputes
/// each hash.
package struct ReplicationFrame: Hashable, Sendable {
    package struct Group: Hashable, Sendable {
        package var partition: PartitionID
        package var message: ReplicaMessage

        package init(partition: PartitionID, message: ReplicaMessage) {
            self.partition = partition
            self.message = message
        }
    }

    package static let version: UInt8 = 1
    /// The maximum number of messages in one frame.
    package static let groupsMax = 65_536
    /// The maximum number of records in one message.
    package static let recordsMax = 65_536

    package var groups: [Group]

    package init(_ groups: [Group]) { self.groups = groups }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(
            capacity: groups.reduce(64 + groups.count * 48) { $0 + $1.message.recordBytes })
        writer.byte(Self.version)
        writer.varint(groups.count)
        for group in groups {
            writer.varint(UInt64(group.partition.rawValue))
            group.message.write(to: &writer)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ReplicationFrame {
        var reader = ByteReader(bytes)
        try reader.checkVersion(of: "replication frame", newest: Self.version)
        let count = try reader.count("replication groups", limit: groupsMax)
        var groups: [Group] = []
        groups.reserveCapacity(min(count, 256))
        for _ in 0..<count {
            let partition = try reader.partition()
            groups.append(Group(partition: partition, message: try .read(&reader, of: partition)))
        }
        try reader.finish()
        return ReplicationFrame(groups)
    }
}

extension ReplicaMessage {
    // Releases before 0.7 reject a whole frame with an unknown kind, but ignore a `mismatch` with an unknown
    // probe number. These two messages use that encoding, so they also protect data during an upgrade.
    private static let ownerLogProbe: UInt64 = Replica.logCheckProbe + 1
    private static let missedLogCheckProbe: UInt64 = Replica.logCheckProbe + 2

    /// The approximate encoded size of the message's records, including their length prefixes.
    var recordBytes: Int {
        guard case .append(let append) = self else { return 0 }
        return append.records.reduce(0) { $0 + $1.bytes.count + 4 }
    }

    func write(to writer: inout ByteWriter) {
        switch self {
        case .append(let append):
            writer.byte(1)
            writer.varint(append.epoch.rawValue)
            writer.varint(append.probe)
            append.previous.write(to: &writer)
            writer.varint(append.commitPosition.rawValue)
            writer.varint(append.records.count)
            for record in append.records { writer.blob(record.bytes) }
        case .acknowledged(let epoch, let position):
            writer.byte(2)
            writer.varint(epoch.rawValue)
            writer.varint(position.rawValue)
        case .mismatch(let epoch, let probe, let end, let epochs):
            writer.byte(3)
            writer.varint(epoch.rawValue)
            writer.varint(probe)
            writer.varint(end.rawValue)
            EpochStart.write(epochs, to: &writer)
        case .ownerLog(let epoch, let log):
            Self.mismatch(epoch: epoch, probe: Self.ownerLogProbe, end: log.end, epochs: log.epochs)
                .write(to: &writer)
        case .missedLogCheck(let check):
            let epochs: [EpochStart] = check.lastEpoch.map { [$0] } ?? []
            Self.mismatch(epoch: check.epoch, probe: Self.missedLogCheckProbe, end: check.end, epochs: epochs)
                .write(to: &writer)
        case .damaged(let epoch):
            writer.byte(4)
            writer.varint(epoch.rawValue)
        case .rejected(let epoch, let promised):
            writer.byte(5)
            writer.varint(epoch.rawValue)
            writer.varint(promised.rawValue)
        case .confirm(let epoch, let round), .confirmed(let epoch, let round):
            if case .confirm = self { writer.byte(6) } else { writer.byte(7) }
            writer.varint(epoch.rawValue)
            writer.varint(round)
        }
    }

    static func read(
        _ reader: inout ByteReader, of partition: PartitionID
    ) throws(WireError) -> ReplicaMessage {
        switch try reader.byte() {
        case 1: return .append(try readAppend(&reader, partition))
        case 2:
            let epoch = try reader.epoch()
            return .acknowledged(epoch: epoch, position: try reader.position())
        case 3:
            let epoch = try reader.epoch()
            let probe = try reader.varint()
            let end = try reader.position()
            let epochs = try EpochStart.readList(&reader, limit: 4_096)
            switch probe {
            case ownerLogProbe: return .ownerLog(epoch: epoch, LogOutline(end: end, epochs: epochs))
            case missedLogCheckProbe:
                return .missedLogCheck(MissedLogCheck(epoch: epoch, end: end, lastEpoch: epochs.last))
            default: return .mismatch(epoch: epoch, probe: probe, end: end, epochs: epochs)
            }
        case 4: return .damaged(epoch: try reader.epoch())
        case 5:
            let epoch = try reader.epoch()
            return .rejected(epoch: epoch, promised: try reader.epoch())
        case 6:
            let epoch = try reader.epoch()
            return .confirm(epoch: epoch, round: try reader.varint())
        case 7:
            let epoch = try reader.epoch()
            return .confirmed(epoch: epoch, round: try reader.varint())
        case let tag: throw .unknown(what: "replication message", value: UInt64(tag))
        }
    }

    private static func readAppend(
        _ reader: inout ByteReader, _ partition: PartitionID
    ) throws(WireError) -> Append {
        let epoch = try reader.epoch()
        let probe = try reader.varint()
        let previous = try LogMark.read(&reader)
        let committed = try reader.position()
        let count = try reader.count("records", limit: ReplicationFrame.recordsMax)
        var records: [LogRecord] = []
        var last = previous
        for _ in 0..<count {
            let record = try LogRecord.verified(try reader.blob(), of: partition)
            guard record.mark.position.rawValue == last.position.rawValue &+ 1,
                record.previousHash == last.hash, record.mark.epoch >= last.epoch,
                record.mark.epoch <= epoch
            else { throw .invalid("\(record.mark) does not follow \(last) in epoch \(epoch.rawValue)") }
            last = record.mark
            records.append(record)
        }
        return Append(
            epoch: epoch, probe: probe, previous: previous, committed: committed, records: records)
    }
}

extension LogRecord {
    /// Creates a record from untrusted bytes, verifying its checksum and computing its hash.
    package static func verified(
        _ bytes: [UInt8], of partition: PartitionID
    ) throws(WireError) -> LogRecord {
        let (header, hash) = try JournalRecord.verify(bytes)
        guard header.partition == partition else {
            throw .invalid("a record of partition \(header.partition.rawValue) in \(partition.rawValue)")
        }
        let mark = LogMark(position: header.position, epoch: header.epoch, hash: hash)
        return LogRecord(mark: mark, previousHash: header.previousHash, bytes: bytes)
    }
}

extension LogMark {
    func write(to writer: inout ByteWriter) {
        writer.varint(position.rawValue)
        writer.varint(epoch.rawValue)
        writer.fixed(hash)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> LogMark {
        let position = try reader.position()
        let epoch = try reader.epoch()
        return LogMark(position: position, epoch: epoch, hash: try reader.fixed())
    }
}

extension EpochStart {
    static func write(_ epochs: [EpochStart], to writer: inout ByteWriter) {
        writer.varint(epochs.count)
        for start in epochs {
            writer.varint(start.epoch.rawValue)
            writer.varint(start.firstPosition.rawValue)
        }
    }

    static func readList(_ reader: inout ByteReader, limit: Int) throws(WireError) -> [EpochStart] {
        let count = try reader.count("epochs", limit: limit)
        var epochs: [EpochStart] = []
        for _ in 0..<count {
            let epoch = try reader.epoch()
            let start = EpochStart(epoch: epoch, first: try reader.position())
            if let last = epochs.last, start.epoch <= last.epoch || start.firstPosition <= last.firstPosition
            {
                throw .invalid("a log's epochs must be in ascending order")
            }
            guard start.firstPosition > .zero else {
                throw .invalid("an epoch must start at a position greater than zero")
            }
            epochs.append(start)
        }
        return epochs
    }
}

// Decodes epochs and positions, and rejects values that could overflow when incremented.
extension ByteReader {
    mutating func epoch() throws(WireError) -> Epoch {
        Epoch(rawValue: try varint().validatedCounter("an epoch"))
    }

    mutating func position() throws(WireError) -> LogPosition {
        LogPosition(rawValue: try varint().validatedCounter("a position"))
    }

    mutating func partition() throws(WireError) -> PartitionID {
        let raw = try varint()
        guard let number = UInt32(exactly: raw) else { throw .unknown(what: "partition", value: raw) }
        return PartitionID(rawValue: number)
    }
}
