import ApusBase

/// The progress of saving an uncertain tail: records that the owner lacks, and that may have been
/// acknowledged (R270).
enum TailCopy: Hashable, Sendable {
    /// The records after a position, in the log that has this end.
    struct Extent: Hashable, Sendable {
        var after: LogPosition
        var end: LogMark
    }

    case saving(Extent)
    case saved(Extent)
    /// The whole copy of the partition must be set aside instead.
    case failed(Extent)
}
