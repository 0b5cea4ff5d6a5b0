import ApusBase
import ApusWorkflowCore

/// A list of the actors in one partition that a background task must examine, ordered by time and actor ID.
package enum SweepList: Hashable, Sendable {
    /// The actors that have items in one of `listedSpaces`. The time of each entry is 0.
    case items(ItemSpace)
    /// The actors of a kind that can expire, by their last use or the last change of their run's status.
    case lastUse(kind: String, StoredRunStatus)
    /// The actors of a kind that can expire and whose run has ended, by the end of the run.
    case endOfRun(kind: String, StoredRunStatus)

    static let listedSpaces: [ItemSpace] = [.deduplication, .schedule]

    /// The value of the column `list` in `SweepTable`.
    var number: Int64 {
        switch self {
        case .items(let space): 0x100 + Int64(space.rawValue)
        case .lastUse(_, let status): 0x200 + Int64(status.rawValue)
        case .endOfRun(_, let status): 0x300 + Int64(status.rawValue)
        }
    }

    var kind: String? {
        switch self {
        case .items: nil
        case .lastUse(let kind, _), .endOfRun(let kind, _): kind
        }
    }
}

/// An actor's place in a `SweepList`.
package struct SweepEntry: Hashable, Sendable {
    /// The time in microseconds since 1970.
    package var time: UInt64
    package var actor: ActorID

    package init(time: UInt64, actor: ActorID) {
        self.time = time
        self.actor = actor
    }
}

extension RunRecord {
    /// The statuses for which `canExpire` may return true.
    package static let expiringStatuses: [StoredRunStatus] = [.completed, .failed, .cancelled, .waiting]

    /// Whether an actor with this run is listed as a candidate for expiry. The stored lists depend on this
    /// rule, and the runtime decides whether a candidate expires.
    package func canExpire(wakingAt wake: WakeTime) -> Bool {
        guard parking == nil, pendingCommand == nil, !wake.isNow, wake != .nextStart else { return false }
        guard status == .waiting else { return Self.expiringStatuses.contains(status) }
        // A run with children never expires, because destroying its actor would cancel them.
        return wake == .never && children.isEmpty && startingChildren.isEmpty && endingChildren.isEmpty
    }
}

extension PartitionStore {
    /// Returns the next entries of a list, or nil if the state store has no complete list, as before format
    /// version 7.
    package func entries(
        of list: SweepList, in partition: PartitionID, after last: SweepEntry?, limit: Int
    ) throws(StoreError) -> [SweepEntry]? {
        defer { applier.storeSet.closeIdle() }
        return try applier.storeSet[Int(partition.rawValue)].read { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in
                try file.sweepIndex()?.entries(of: list, after: last, limit: limit)
            }
        }
    }
}
