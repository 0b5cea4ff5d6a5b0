import ApusBase
import ApusReplicationCore

/// A journal entry that changes a partition's log or its metadata, ordered with the records. Integers are
/// little-endian:
///
/// ```
/// tag u8 | zero u8 | zero u16 | partition u32 | epoch u64 | position u64
/// ```
///
/// The tag distinguishes it from a record, whose first byte is a version below `lowestTag`. Unused fields are
/// zero. A reset (row version 3) stores its epoch count in the u16 field, and continues with:
///
/// ```
/// hash u64 | image u64 | count x (epoch u64, first u64)
/// ```
package struct ControlEntry: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Adopts an epoch. Lower epochs are rejected from now on (R18).
        case adopt(Epoch)
        /// Removes the records after the position from the log (R7).
        case truncate(after: LogPosition)
        /// Records the first position of an epoch. Written when the row that contained this information is
        /// deleted from the journal.
        case epochStart(EpochStart)
        /// Replaces the log and the state store with a snapshot.
        case reset(LogReset)
    }

    static let lowestTag: UInt8 = 0x80

    package var partition: PartitionID
    package var kind: Kind

    var byteCount: Int {
        guard case .reset(let reset) = kind else { return 24 }
        return 40 + 16 * reset.epochs.count
    }

    /// The end of the log after this entry, or nil if the entry does not change it.
    var end: LogPosition? {
        switch kind {
        case .truncate(let position): position
        case .reset(let reset): reset.mark.position
        case .adopt, .epochStart: nil
        }
    }

    package func encoded() -> [UInt8] {
        var tag = Self.lowestTag
        var count: UInt16 = 0
        var epoch: UInt64 = 0
        var position: UInt64 = 0
        switch kind {
        case .adopt(let adopted):
            tag += 1
            epoch = adopted.rawValue
        case .truncate(let last):
            tag += 2
            position = last.rawValue
        case .epochStart(let start):
            tag += 3
            epoch = start.epoch.rawValue
            position = start.firstPosition.rawValue
        case .reset(let reset):
            tag += 4
            count = UInt16(reset.epochs.count)
            epoch = reset.mark.epoch.rawValue
            position = reset.mark.position.rawValue
        }
        var writer = ByteWriter(capacity: byteCount)
        writer.byte(tag)
        writer.byte(0)
        writer.fixed(count)
        writer.fixed(partition.rawValue)
        writer.fixed(epoch)
        writer.fixed(position)
        guard case .reset(let reset) = kind else { return writer.bytes }
        writer.fixed(reset.mark.hash)
        writer.fixed(reset.imageID)
        for start in reset.epochs {
            writer.fixed(start.epoch.rawValue)
            writer.fixed(start.firstPosition.rawValue)
        }
        return writer.bytes
    }

    package static func decode(_ reader: inout ByteReader) throws(WireError) -> ControlEntry {
        let tag = try reader.byte()
        guard try reader.byte() == 0, case let count:UInt16 = try reader.fixed(),
            count == 0 || tag == lowestTag + 4
        else { throw .invalid("a control entry has unknown flags") }
        let partition = PartitionID(rawValue: try reader.fixed())
        let epoch = Epoch(rawValue: try reader.fixed(UInt64.self).validatedCounter("an epoch"))
        let position = LogPosition(rawValue: try reader.fixed(UInt64.self).validatedCounter("a position"))
        switch tag {
        case lowestTag + 1 where position == .zero:
            return ControlEntry(partition: partition, kind: .adopt(epoch))
        case lowestTag + 2 where epoch.rawValue == 0:
            return ControlEntry(partition: partition, kind: .truncate(after: position))
        case lowestTag + 3 where position > .zero:
            let start = EpochStart(epoch: epoch, first: position)
            return ControlEntry(partition: partition, kind: .epochStart(start))
        case lowestTag + 4:
            let mark = LogMark(position: position, epoch: epoch, hash: try reader.fixed())
            let image: UInt64 = try reader.fixed()
            var epochs: [EpochStart] = []
            for _ in 0..<count {
                let epoch = Epoch(rawValue: try reader.fixed(UInt64.self).validatedCounter("an epoch"))
                let first = LogPosition(
                    rawValue: try reader.fixed(UInt64.self).validatedCounter("a position"))
                epochs.append(EpochStart(epoch: epoch, first: first))
            }
            return ControlEntry(
                partition: partition, kind: .reset(LogReset(mark: mark, epochs: epochs, image: image)))
        default:
            throw .unknown(what: "control entry", value: UInt64(tag))
        }
    }
}

/// The new start of a partition's log after a snapshot is installed.
package struct LogReset: Hashable, Sendable {
    /// The last record that the snapshot includes.
    package var mark: LogMark
    /// The epoch starts in ascending order, ending with the epoch of `mark`. At most `LogIndex.epochsMax`.
    package var epochs: [EpochStart]
    /// A random number that identifies the imported snapshot file.
    package var imageID: UInt64

    package init(mark: LogMark, epochs: [EpochStart], image: UInt64) {
        self.mark = mark
        self.epochs = epochs
        self.imageID = image
    }
}

/// An entry to append to the journal.
enum JournalEntry: Sendable {
    case record(SealedRecord)
    /// A control entry. The case is `indirect` because it is rare and would otherwise double the enum's size.
    indirect case control(ControlEntry)

    var byteCount: Int {
        switch self {
        case .record(let record): record.bytes.count
        case .control(let control): control.byteCount
        }
    }
}
