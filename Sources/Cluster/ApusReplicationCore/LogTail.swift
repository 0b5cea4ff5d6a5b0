import ApusBase
import DequeModule

/// The most recent part of a partition's log, kept in memory. It holds the `LogMark` of every record that may
/// still be truncated. On the owner, it also holds the contents of records that followers may still need.
package struct LogTail: Hashable, Sendable {
    /// The mark of the committed record that precedes the first record in memory.
    package private(set) var base: LogMark
    /// The mark of the last record, or `base` if no records are in memory.
    package private(set) var end: LogMark
    private var records = Deque<LogRecord>()
    /// The start of each epoch, in ascending order. Some may precede `base`.
    package private(set) var epochs: [EpochStart]
    /// The total size of the records in memory.
    package private(set) var byteCount = 0

    /// Creates a tail with no records in memory. `base` must be the mark of a committed record. `epochs`
    /// lists the epochs up to `base` in ascending order.
    package init(base: LogMark, epochs: [EpochStart]) {
        self.base = base
        end = base
        self.epochs = epochs
    }

    /// Returns the mark at `position`, or nil if it is not in memory.
    package func mark(at position: LogPosition) -> LogMark? {
        if position == end.position { return end }
        if position == base.position { return base }
        return record(at: position)?.mark
    }

    func record(at position: LogPosition) -> LogRecord? {
        guard position > base.position, position <= end.position else { return nil }
        return records[Int(position.rawValue - base.position.rawValue - 1)]
    }

    package mutating func append(_ record: LogRecord) {
        // Positions must be consecutive. A gap is a caller's bug, and would corrupt the replica.
        precondition(record.mark.position == end.position.next, "\(record.mark) does not follow \(end)")
        if (epochs.last?.epoch).map({ record.mark.epoch > $0 }) ?? true {
            epochs.append(EpochStart(epoch: record.mark.epoch, first: record.mark.position))
        }
        byteCount += record.bytes.count
        end = record.mark
        records.append(record)
    }

    /// Removes the records after `position`, which must not precede `base`.
    mutating func truncate(after position: LogPosition) {
        assert(position >= base.position, "a record that was trimmed is committed, and is never truncated")
        while let last = records.last, last.mark.position > position {
            byteCount -= last.bytes.count
            records.removeLast()
        }
        end = records.last?.mark ?? base
        while let last = epochs.last, last.firstPosition > position { epochs.removeLast() }
    }

    /// Removes the records up to and including `position` from memory. They must be committed.
    mutating func trim(through position: LogPosition) {
        assert(position <= end.position, "only records that the log contains are trimmed")
        while base.position < position, let first = records.popFirst() {
            byteCount -= first.bytes.count
            base = first.mark
        }
    }

    /// The last position of an epoch, if this log has records of it.
    func lastPosition(of epoch: Epoch) -> LogPosition? {
        guard let index = epochs.lastIndex(where: { $0.epoch == epoch }) else { return nil }
        guard index + 1 < epochs.count else { return end.position }
        return LogPosition(rawValue: epochs[index + 1].firstPosition.rawValue - 1)
    }

    /// Returns the last position at which another log, described by its epochs and its end, can match this
    /// log.
    ///
    /// One owner assigns all positions of an epoch. Two logs that share an epoch therefore match up to the
    /// last record of that epoch that both have (KIP-101).
    func lastPossibleMatch(with theirs: [EpochStart], end theirEnd: LogPosition) -> LogPosition {
        var last = theirEnd
        for start in theirs.reversed() {
            if let mine = lastPosition(of: start.epoch) { return min(mine, last) }
            // Epoch 0 holds a restored backup. Only a log that received it in a snapshot lists that epoch.
            if start.epoch.rawValue == 0 { return last }
            last = LogPosition(rawValue: start.firstPosition.rawValue - 1)
        }
        return last
    }

    /// Returns the epoch in which the record at `position` was written. `position` may precede `base`.
    func epoch(at position: LogPosition) -> Epoch {
        epochs.last { $0.firstPosition <= position }?.epoch ?? Epoch(rawValue: 0)
    }

    /// Checks the cached values against the records in memory. Only tests call it, because it scans them.
    package func assertInvariants() {
        var previous = base
        var bytes = 0
        for record in records {
            assert(record.mark.position == previous.position.next, "positions are consecutive")
            previous = record.mark
            bytes += record.bytes.count
        }
        assert(end == previous, "the log ends at its last record")
        assert(byteCount == bytes, "the byte count is the size of the records in memory")
        for (earlier, later) in zip(epochs, epochs.dropFirst()) {
            assert(earlier.epoch < later.epoch, "epochs increase along the log")
        }
    }
}
