import ApusBase

/// A timer that belongs to a partition component rather than to an actor.
///
/// The raw value serves as an actor ID in `PartitionTimers`. It cannot collide with a real actor ID, because
/// those are log positions, which never get this large.
enum ComponentTimer: UInt64 {
    case historyReads = 0xFFFF_FFFF_FFFF_FFF0
    case newBounds
    case claimPager = 0xFFFF_FFFF_FFFF_FFF8
    case leases, inheritedClaims, storedCalls, claimAudit, claimOffers, limiter, connections

    var id: ActorID { ActorID(rawValue: rawValue) }

    /// Runs the timer's work. A hold drops the timer, and `OwnedPartition.startWork` restarts it.
    func fire(in partition: OwnedPartition) {
        guard partition.mayStartWork || self == .historyReads else { return }
        switch self {
        case .storedCalls: partition.calls.timerFired()
        case .inheritedClaims: partition.claims.inheritedClaims.wakeNext(in: partition)
        case .claimAudit: partition.claims.auditTimerFired()
        case .claimOffers: partition.claims.timerFired()
        case .claimPager: partition.claims.pager.timerFired()
        case .historyReads: partition.historyReads.removeExpired()
        case .leases: partition.leases.timerFired()
        case .limiter: partition.limiter.timerFired()
        case .newBounds: partition.limiter.confirmBounds()
        case .connections: partition.connections.timerFired()
        }
    }
}
