/// The limits and timeouts of replication. Times are in microseconds of a monotonic clock.
package struct ReplicationSettings: Hashable, Sendable {
    /// How long an in-sync replica may lag without progress before the owner requests its removal (R2). A
    /// replica that still responds may lag 50% longer.
    package var shrinkAfterMicros: UInt64 = 1_500_000
    /// The delay before the owner retries an in-sync set change whose outcome is unknown.
    package var proposeAgainAfterMicros: UInt64 = 100_000
    /// How long a learner must stay caught up before the owner proposes adding it to the in-sync set. A
    /// new replica that has every committed record does not wait (D81).
    package var expandAfterMicros: UInt64 = 1_000_000
    /// How long a new owner waits for an in-sync replica to report where its log ends (R20). The default
    /// allows that replica's process to restart.
    package var logCheckTimeoutMicros: UInt64 = 20_000_000
    /// How long the owner waits for an acknowledgement before it probes and retransmits.
    package var resendAfterMicros: UInt64 = 500_000
    /// The idle time after which the owner sends a new commit position in an empty append.
    package var announceAfterMicros: UInt64 = 50_000
    /// The maximum number of unacknowledged bytes for each partition and replica. The owner pauses sending at
    /// this limit.
    package var windowBytesMax = 4 << 20
    /// The maximum size of the records in one append. A larger record is sent alone.
    package var appendBytesMax = 1 << 20
    /// The size of the records kept in memory for lagging replicas. Older records are read from the journal.
    package var tailBytesMax = 8 << 20
    /// The maximum number of epochs in a mismatch response.
    package var epochsPerMismatchMax = 64

    package init() {}
}

/// The safety rules of replication (`invariants.md`). Tests disable them individually to show that each is
/// necessary.
package struct ReplicationRules: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// R1: A record is committed only when every in-sync replica has synced it.
    package static let allInSyncCommit = Self(rawValue: 1 << 1)
    /// R2: Commits wait for a member until the control plane confirms its removal.
    package static let shrinkByControlPlane = Self(rawValue: 1 << 2)
    /// R3: Commits wait for a new member as soon as its addition is requested.
    package static let maximalInSync = Self(rawValue: 1 << 3)
    /// R5: A restarted owner cannot resume its epoch, and must be assigned a new one.
    package static let oneIncarnationPerEpoch = Self(rawValue: 1 << 5)
    /// R6: A follower acknowledges records only after their fsync.
    package static let acknowledgeSynced = Self(rawValue: 1 << 6)
    /// R7: A log is truncated where it diverges, not at its commit position.
    package static let truncateByMatch = Self(rawValue: 1 << 7)
    /// R9: No replica joins the in-sync set until it has the epoch's first record. Before that, the
    /// new owner's commit position may be too low.
    package static let caughtUpPastStart = Self(rawValue: 1 << 9)
    /// R10: A follower acknowledges duplicate records only if the originals are synced.
    package static let syncBeforeDuplicateAck = Self(rawValue: 1 << 10)
    /// R11: Ownership is granted to a specific incarnation and disk, not only to a node ID.
    package static let grantBoundToStore = Self(rawValue: 1 << 11)
    /// R12: Acknowledgements from a different disk of the same node are ignored.
    package static let inSyncBoundToStore = Self(rawValue: 1 << 12)
    /// R12: A new process does not respond until it has the current epochs from the control plane.
    package static let learnsEpochsFirst = Self(rawValue: 1 << 13)
    /// R17: Outputs are released only after their records are committed.
    package static let outputGate = Self(rawValue: 1 << 17)
    /// R18: A replica persists an epoch before it acts in that epoch.
    package static let durableEpoch = Self(rawValue: 1 << 18)
    /// R20: An owner that cannot prove its log complete checks the other members' logs first.
    package static let logCheckBeforeEpoch = Self(rawValue: 1 << 20)
    /// R21: A node deletes its copy only after the owner has released it.
    package static let releaseBeforeDeletion = Self(rawValue: 1 << 21)
    /// R210: The log check includes the members whose state store is damaged.
    package static let checksDamagedMembers = Self(rawValue: 1 << 22)
    /// R211: A replica that is granted an epoch sends its log even if its state store is damaged.
    package static let relaysLog = Self(rawValue: 1 << 23)
    /// R212: A copy with commits that the owner lacks is set aside.
    package static let setsAsideNewerCopies = Self(rawValue: 1 << 24)

    package static let all = Self(rawValue: .max)
}
