import ApusBase

/// Identifies a record and, through the hash chain, all records before it. It has no epoch, because a restore
/// resets the epochs of its state stores.
struct RecordLink: Hashable {
    var position: LogPosition
    var hash: UInt64
}

extension LogEnd {
    var link: RecordLink { RecordLink(position: position, hash: hash) }

    /// Orders records by age. None of the three values decreases along one log, and a later epoch supersedes
    /// the records that it did not inherit.
    static func isOlder(_ first: LogEnd, than second: LogEnd) -> Bool {
        (first.epoch, first.time, first.position) < (second.epoch, second.time, second.position)
    }
}
