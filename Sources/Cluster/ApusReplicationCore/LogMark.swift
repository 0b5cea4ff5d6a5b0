import ApusBase

/// Identifies a record in a partition's log by its position, its epoch and its value in the hash chain.
package struct LogMark: Hashable, Sendable, CustomStringConvertible {
    package var position: LogPosition
    package var epoch: Epoch
    package var hash: UInt64

    package init(position: LogPosition, epoch: Epoch, hash: UInt64) {
        self.position = position
        self.epoch = epoch
        self.hash = hash
    }

    /// The mark before the first record.
    package static let origin = LogMark(position: .zero, epoch: Epoch(rawValue: 0), hash: 0)

    /// The hash of a record that only a damaged state store remembers.
    package static let unknownHash: UInt64 = 0

    package var description: String { "\(position.rawValue)@\(epoch.rawValue)" }
}

/// A log record. Replication treats its content as opaque.
package struct LogRecord: Hashable, Sendable {
    package var mark: LogMark
    /// The hash of the preceding record.
    package var previousHash: UInt64
    /// The encoded `JournalRecord`, or empty if only the mark is kept in memory.
    package var bytes: [UInt8]

    package init(mark: LogMark, previousHash: UInt64, bytes: [UInt8]) {
        self.mark = mark
        self.previousHash = previousHash
        self.bytes = bytes
    }
}

/// The position of an epoch's first record.
package struct EpochStart: Hashable, Sendable {
    package var epoch: Epoch
    package var firstPosition: LogPosition

    package init(epoch: Epoch, first: LogPosition) {
        self.epoch = epoch
        self.firstPosition = first
    }
}
