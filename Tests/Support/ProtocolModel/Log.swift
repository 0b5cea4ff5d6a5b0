/// A log entry: the epoch in which it was appended, and the value that a client wrote.
struct Entry: Equatable {
    /// The packed epoch and value. Zero means that there is no entry, because epochs start at 1.
    let bits: UInt8
    init(bits: UInt8) { self.bits = bits }
    init(epoch: UInt8, value: UInt8) { bits = epoch << 4 | value }

    var epoch: UInt8 { bits >> 4 }
    var value: UInt8 { bits & 15 }
    var exists: Bool { bits != 0 }
}

/// A log of up to four entries, packed into 32 bits. Indices start at 1.
struct Log: Equatable {
    static let capacity: UInt8 = 4
    private(set) var bits: UInt32 = 0

    var count: UInt8 { UInt8(truncatingIfNeeded: (39 - bits.leadingZeroBitCount) / 8) }
    var last: Entry { self[count] }

    /// Returns an empty entry for an index that is out of range.
    subscript(index: UInt8) -> Entry {
        guard index > 0, index <= Self.capacity else { return Entry(bits: 0) }
        return Entry(bits: UInt8(truncatingIfNeeded: bits >> (8 * UInt32(index - 1))))
    }

    mutating func append(_ entry: Entry) {
        bits |= UInt32(entry.bits) << (8 * UInt32(count))
    }

    mutating func truncate(to count: UInt8) {
        if count < Self.capacity { bits &= (1 << (8 * UInt32(count))) - 1 }
    }
}

/// The end position of a log, ordered by the last entry's epoch and then by length.
struct LogEnd: Comparable {
    private var bits: UInt8 = 0

    init() {}
    init(_ log: Log) { bits = log.last.epoch << 4 | log.count }

    static func < (a: Self, b: Self) -> Bool { a.bits < b.bits }
}

extension Log: CustomStringConvertible {
    var description: String {
        let entries = (1...Self.capacity).map { self[$0] }.filter(\.exists)
        return "[" + entries.map { "\($0)" }.joined(separator: " ") + "]"
    }
}

extension Entry: CustomStringConvertible {
    /// The entry as text. For example, "v2@1" is the value 2, appended in epoch 1.
    var description: String { exists ? "v\(value)@\(epoch)" : "-" }
}
