import ApusBase

/// The end of a log, and the start of each epoch in it. One process assigns all positions of
/// an epoch, so these values identify the log's records without their hashes.
package struct LogOutline: Hashable, Sendable {
    package var end: LogPosition
    /// The latest epochs, in ascending order.
    package var epochs: [EpochStart]

    package init(end: LogPosition, epochs: [EpochStart]) {
        self.end = end
        self.epochs = epochs
    }

    /// Returns whether the log provably contains the record, and therefore all earlier records.
    package func contains(_ mark: LogMark) -> Bool {
        guard mark.position <= end else { return false }
        // Epoch 0 is the origin or a restored backup, which not every log lists.
        let epoch = epochs.last { $0.firstPosition <= mark.position }?.epoch ?? Epoch(rawValue: 0)
        return epoch == mark.epoch
    }
}
