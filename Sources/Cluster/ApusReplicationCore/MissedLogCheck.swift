import ApusBase

/// A log check that timed out. It allows a member that was silent to make the comparison itself (R270).
///
/// A replica cannot tell which of its last records were committed. Normally the owner has all of those (R1),
/// but an owner that skipped a member may have been restored from an old disk.
package struct MissedLogCheck: Hashable, Sendable {
    /// The epoch that began without all responses.
    var epoch: Epoch
    /// The end of the owner's log before that epoch.
    var end: LogPosition
    var lastEpoch: EpochStart?

    package init(epoch: Epoch, end: LogPosition, lastEpoch: EpochStart?) {
        self.epoch = epoch
        self.end = end
        self.lastEpoch = lastEpoch
    }

    private var logEnd: (Epoch, LogPosition) { (lastEpoch?.epoch ?? Epoch(rawValue: 0), end) }

    /// Returns whether the check would have found that a log with this end is ahead of the owner's.
    package func overlooked(_ end: LogMark) -> Bool {
        end.epoch < epoch && (end.epoch, end.position) > logEnd
    }

    /// Returns a value that covers every log that either check has overlooked.
    func merged(with other: Self?) -> Self {
        guard let other else { return self }
        var result: Self = logEnd < other.logEnd ? self : other
        result.epoch = max(epoch, other.epoch)
        return result
    }
}
