import ApusBase

/// A timer that belongs to a component of a partition instead of an actor.
///
/// Its raw value is its key among the timers of the partition's actors. An actor's identifier is the position
/// of a record, and no record has one of these positions.
enum ComponentTimer: UInt64 {
    case inheritedClaims = 0xFFFF_FFFF_FFFF_FFFA
    case storedCalls, claimAudit, claimOffers, limiter, connections

    var id: ActorID { ActorID(rawValue: rawValue) }

    func fire(in partition: OwnedPartition) {
        switch self {
        case .storedCalls: partition.calls.timerFired()
        case .inheritedClaims: partition.claims.inherited.wakeNext(in: partition)
        case .claimAudit: partition.claims.auditTimerFired()
        case .claimOffers: partition.claims.timerFired()
        case .limiter: partition.limiter.timerFired()
        case .connections: partition.connections.timerFired()
        }
    }
}
