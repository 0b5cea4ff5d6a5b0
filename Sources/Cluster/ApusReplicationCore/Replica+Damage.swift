import ApusBase

/// Recovers from a damaged replica with the ordinary failover and snapshot (R13, D101).
///
/// A damaged owner stops serving, and transfers ownership to an in-sync replica that confirms that it is
/// intact. Until one does, it removes no member and keeps sending its log, so that a learner can still become
/// that replica. Any other damaged replica notifies the owner, which removes it from the in-sync set and
/// sends a snapshot.
extension Replica {
    /// The confirmation round that only intact replicas confirm. The rounds of reads start at 1.
    static let successorRound: UInt64 = 0

    mutating func stateStoreDamaged(_ reason: String, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard !isDamaged else { return }
        isLogKnownComplete = false
        markDamaged(reason, &effects)
        if let owner, log.end.position > owner.start {
            self.owner?.isServing = false
            self.owner?.reads = []
            for read in owner.reads { effects.append(.readLost(read.id)) }
            effects.append(.standDown(owner.epoch))
        } else {
            endOwnership(&effects)
        }
        requestRepair(now, &effects)
    }

    /// Looks for a successor, or notifies the owner, which sends no appends while the partition is idle.
    mutating func requestRepair(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard isDamaged, !isInstalling, now >= nextRepairRequestAt, let configuration,
            let grantee = configuration.owner
        else { return }
        nextRepairRequestAt = now &+ settings.resendAfterMicros
        if grantee == localInstance {
            let request = ReplicaMessage.confirm(epoch: configuration.epoch, round: Self.successorRound)
            for member in configuration.inSync where member.node != localInstance.node {
                effects.append(.send(request, to: member.node))
            }
        } else if grantee.node != localInstance.node {
            effects.append(.send(.damaged(epoch: configuration.epoch), to: grantee.node))
        }
    }

    /// Proposes removing the previous owner at the takeover if it is damaged. Otherwise the planner, which
    /// may prefer that node, could return the partition to it again and again.
    mutating func dropDamagedPredecessor(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        let predecessor = damagedOwner.take()
        guard let predecessor, let owner, predecessor.epoch.rawValue + 1 == owner.epoch.rawValue,
            owner.inSync.contains(predecessor.replica)
        else { return }
        propose(.drop(predecessor.replica), now, &effects)
    }

    /// Proposes an intact replica as the owner. The control plane verifies that it is still in sync (R4).
    func proposeSuccessor(_ successor: NodeIncarnation, in epoch: Epoch, _ effects: inout [ReplicaEffect]) {
        guard isDamaged, let configuration, configuration.epoch == epoch,
            configuration.owner == localInstance, configuration.inSync.contains(successor.replica)
        else { return }
        effects.append(.handOver(to: successor, revision: configuration.revision))
    }
}
