import ApusBase

/// The state that a replica keeps only while it is the partition's owner.
package struct Ownership: Sendable {
    package let epoch: Epoch
    /// The end of the log when this process became the owner (R9).
    let start: LogPosition
    var hasStartedEpoch = false
    /// Whether the state store was damaged during this epoch. The owner then only sends its existing log, and
    /// neither serves nor removes a member (R211).
    var isRelay: Bool = false
    /// Whether `requiredReplicas` have all synced the log up to and including the epoch's first record (R9).
    /// That record is still not committed if the in-sync set is smaller than `inSyncMin`.
    var isEpochStartReplicated = false
    package internal(set) var isServing = false
    /// The learners that the owner has proposed adding to the in-sync set. Commits wait for them unless the
    /// proposal is known to have failed (R3). They are tracked by incarnation, because a restarted replica
    /// can have two pending proposals.
    package internal(set) var pendingAdds: [NodeIncarnation] = []
    /// The progress of the other in-sync replicas and of the learners, sorted by replica.
    package internal(set) var peers: [Progress] = []
    /// The in-sync replicas other than the owner. This is a copy of the list in the configuration, so that
    /// tests can change it to violate R2.
    var inSync: [ReplicaID]
    var reads: [ReadRound] = []
    package var readCount: Int { reads.count }
    var nextRound: UInt64 = 1
    var nextProposalAt: UInt64 = 0
    /// The monotonic time, in microseconds, at which this process became the owner.
    let grantedAt: UInt64
    /// Each in-sync replica's response when this owner asked where its log ends. A new owner runs this check
    /// before it writes its first record (R20).
    var logCheckResults: [ReplicaID: LogCheckResult] = [:]
    var nextLogCheckAt: UInt64 = 0
    var hasLogCheckTimedOut: Bool = false

    /// The other replicas that must sync a record before it is committed (R1, R3).
    var requiredReplicas: [ReplicaID] {
        var required = inSync
        for instance in pendingAdds where !required.contains(instance.replica) {
            required.append(instance.replica)
        }
        return required
    }
}

/// An in-sync replica's response when a new owner asks where its log ends (R20).
struct LogCheckResult: Sendable {
    var instance: NodeIncarnation
    var isAhead: Bool
    var isBehind: Bool
}

/// The owner's replication state for one follower or learner.
package struct Progress: Sendable {
    enum State {
        /// The owner sends one append at a time, to find where the logs match.
        case probe
        case stream
        /// The owner is reading older records from its journal.
        case reading
        case snapshot
    }

    package let replica: ReplicaID
    /// The replica's incarnation as of its last response. The owner includes it when proposing the replica
    /// for the in-sync set (R8).
    package internal(set) var process: NodeIncarnation?
    /// The last position that the replica has acknowledged as synced.
    package internal(set) var match = LogPosition.zero
    var next: LogPosition
    var state = State.probe
    /// A counter that is sent with each probe, so that responses to earlier probes can be ignored.
    var probeNumber: UInt64 = 0
    /// Whether the replica has responded since probing started. Probes contain no records until it does, to
    /// avoid wasting work on a replica that is down.
    var hasResponded = false
    /// The last position and the size of each unacknowledged append.
    var inFlight: [(end: LogPosition, bytes: Int)] = []
    package internal(set) var inFlightBytes = 0
    /// The mark of the last record that was sent to this replica.
    var sentMark = LogMark.origin
    /// When the owner started waiting for a response, or nil if none is outstanding.
    var waitingSince: UInt64?
    /// The time since which the replica has lagged without progress, or nil if it is up to date.
    var behindSince: UInt64?
    /// The time of the last acknowledgement, including one that only repeats a position.
    var lastAcknowledgedAt: UInt64?
    /// The position that the replica must reach next: the end of the owner's log at `targetSetAt`. A replica
    /// that keeps reaching this position in time counts as caught up, even though under load it never has the
    /// latest record.
    var catchUpTarget: LogPosition?
    var targetSetAt: UInt64 = 0
    var caughtUpSince: UInt64?
    /// Whether commits temporarily wait for this learner. This lets the learner reach the commit position,
    /// which it must do before it can join the in-sync set (R9).
    var isJoining = false
    /// Whether the replica was added during this epoch and has never been in the in-sync set.
    var isNew: Bool = false
    var lastSentAt: UInt64 = 0
    var announcedCommit = LogPosition.zero
    /// Whether the replica is damaged or needs records that the journal no longer has.
    var needsSnapshot = false
    /// Whether the replica has reported damage since its last snapshot.
    var hasReportedDamage: Bool = false
    /// Whether the replica has lost acknowledged records since it last joined the in-sync set (R13).
    var hasLostRecords: Bool = false

    init(replica: ReplicaID, next: LogPosition) {
        self.replica = replica
        self.next = next
    }

    /// Returns to the `probe` state after a timeout. The in-flight appends stay tracked, because they may be
    /// delayed rather than lost.
    mutating func startProbing() {
        guard state == .probe || state == .stream else { return }
        state = .probe
        probeNumber += 1
        hasResponded = false
        waitingSince = nil
    }

    /// Starts probing from the last acknowledged position, and treats the in-flight appends as lost.
    mutating func probeFromMatch() {
        guard state == .probe || state == .stream else { return }
        state = .probe
        probeNumber += 1
        hasResponded = false
        next = LogPosition(rawValue: max(1, match.rawValue + 1))
        clearInFlight()
        waitingSince = nil
    }

    mutating func clearInFlight() {
        inFlight = []
        inFlightBytes = 0
    }
}

/// A read that waits until every replica that could become the owner has confirmed that it knows no newer
/// epoch.
struct ReadRound: Sendable {
    var id: UInt64
    var round: UInt64
    /// When the confirmation was requested.
    var requestedAt: UInt64
    var awaitedReplicas: [ReplicaID]
}
