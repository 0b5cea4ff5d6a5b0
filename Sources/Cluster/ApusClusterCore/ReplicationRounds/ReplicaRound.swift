import ApusBase
import ApusReplicationCore

/// The effects of all replica events since the previous round, batched so that they share one journal write.
package struct ReplicaRound: Sendable {
    /// An effect, with its partition's state at the end of the round.
    struct Action: Sendable {
        var partition: PartitionID
        var effect: ReplicaEffect
        /// The epoch in which this process owns the partition, or nil if it is not the owner.
        var ownedEpoch: Epoch?
        /// The latest record time in the partition.
        var time: UInt64
        /// The start of each epoch in the log. Set only for `sendSnapshot`.
        var epochs: [EpochStart] = []
    }

    /// The number of the atomic journal batch. Pass it to `ProcessReplicas.didPersist(batch:)` after the
    /// sync.
    package let batch: UInt64
    package let writes: [(partition: PartitionID, write: LogWrite)]
    let frames: [(node: NodeID, frame: ReplicationFrame)]
    let actions: [Action]

    /// Performs the effects. The journal write and the frames go first, so that the local sync and
    /// replication overlap. Host notifications follow, and then state store updates and proposals.
    package func perform(in environment: some ReplicaEnvironment) {
        if !writes.isEmpty { environment.write(writes, batch: batch) }
        for (node, frame) in frames { environment.send(frame, to: node) }
        var committed: [(partition: PartitionID, position: LogPosition)] = []
        committed.reserveCapacity(actions.count)
        var requests: [MembershipRequest] = []
        for action in actions {
            switch action.effect {
            case .committed(let position): committed.append((action.partition, position))
            case .propose(let request): requests.append(request)
            default: break
            }
            perform(action, in: environment)
        }
        if !committed.isEmpty { environment.apply(committed) }
        guard !requests.isEmpty else { return }
        let commands = requests.map {
            Command.changeInSync($0.partition, $0.epoch, Revision(rawValue: $0.revision), $0.change)
        }
        environment.propose(commands, for: requests)
    }

    private func perform(_ action: Action, in environment: some ReplicaEnvironment) {
        let partition = action.partition
        switch action.effect {
        case .committed(let position):
            environment.didCommit(position, of: partition, isOwner: action.ownedEpoch != nil)
        case .lead(let epoch, let end):
            environment.beginEpoch(partition, in: epoch, after: end, time: action.time)
        case .serve(let epoch): environment.serve(partition, in: epoch)
        case .standDown(let epoch): environment.endOwnership(partition, in: epoch)
        case .readLog(let replica, let position, let bytesMax):
            environment.readLog(of: partition, for: replica, after: position, bytesMax: bytesMax)
        case .sendSnapshot(let replica):
            // Skip the snapshot if a later event in this round ended this node's ownership.
            guard let epoch = action.ownedEpoch else { return }
            environment.sendSnapshot(of: partition, to: replica, in: epoch, epochs: action.epochs)
        case .installSnapshot(_, let disposal): environment.installSnapshot(of: partition, oldCopy: disposal)
        case .removeCopy(let epoch, let disposal):
            environment.removeCopy(of: partition, releasedIn: epoch, disposal)
        case .discardSnapshot: environment.discardSnapshot(of: partition)
        case .saveTail(let position, let last):
            environment.saveTail(of: partition, after: position, through: last)
        case .readConfirmed(let read): environment.completeRead(read, of: partition, isConfirmed: true)
        case .readLost(let read): environment.completeRead(read, of: partition, isConfirmed: false)
        case .damaged(let reason): environment.reportDamage(partition, reason)
        case .handOver(let instance, let revision):
            environment.handOver(
                partition, to: instance, by: .promote(partition, Revision(rawValue: revision), to: instance))
        // `NodeReplication` has already batched writes and messages, and proposals are batched above.
        case .persist, .send, .propose: break
        }
    }
}
