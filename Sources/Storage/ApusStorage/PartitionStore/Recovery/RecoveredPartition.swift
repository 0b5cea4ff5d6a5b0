import ApusBase

/// The outcome of recovering one partition.
package struct RecoveredPartition: Sendable {
    package enum Condition: CaseIterable, Sendable {
        /// The partition has all changes of an in-sync source.
        case complete
        /// The partition may lack the changes after `intactUntil`.
        case stale
        /// No source has all of the partition as of any time.
        case missing
    }

    package internal(set) var losses: PartitionLosses = PartitionLosses()
    /// The newest record that was recovered.
    package internal(set) var end: LogEnd = .empty
    /// The record up to which nothing is lost, if there is one.
    package internal(set) var intactUntil: LogEnd?
    /// Whether all data is from one point of the log, so that the runs agree with the outbox.
    package internal(set) var isConsistent: Bool = true
    /// The last record of each source that has one, by the source's path.
    package internal(set) var sourceEnds: [String: LogEnd] = [:]
    /// The paths of the sources whose state stores were used.
    package internal(set) var usedSources: Set<String> = []
    /// The paths of the sources that have changes which are not part of the recovered log.
    package internal(set) var divergentSources: Set<String> = []
    package internal(set) var warnings: [String] = []

    package var condition: Condition {
        if losses.isEmpty { return .complete }
        return intactUntil == nil ? .missing : .stale
    }
}
