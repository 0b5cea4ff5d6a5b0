import ApusBase
import ApusReplicationCore

/// The entry point to all replicas of one process. It converts map changes, records and frames to `Replica`
/// events, and returns their effects as rounds.
///
/// It performs no I/O. `ReplicaLoop` and the simulator both drive it, so simulations exercise the production
/// logic.
package struct ProcessReplicas: Sendable {
    private var replication: NodeReplication
    /// The latest record timestamp seen in each partition. If this node becomes the owner, its records must
    /// not have earlier timestamps. The value may come from a record that was later truncated, which is
    /// harmless.
    private var latestRecordTimes: [UInt64]
    /// Reads a record's time. It is injected, because the store defines the record format.
    private let timeOf: @Sendable (LogRecord) -> UInt64
    private var configurations: [PartitionID: PartitionConfiguration] = [:]
    /// The last applied map, without its version and its partitions.
    private var appliedContext: ClusterMap?

    /// Creates the collection from the recovered replicas. `replicas` and `times` are indexed by partition,
    /// and `times` contains the latest record time in each log.
    package init(
        _ replicas: [Replica], of me: NodeIncarnation, times: [UInt64],
        timeOf: @escaping @Sendable (LogRecord) -> UInt64
    ) {
        replication = NodeReplication(me: me)
        for replica in replicas { replication.add(replica) }
        self.latestRecordTimes = times
        self.timeOf = timeOf
    }

    package var localInstance: NodeIncarnation { replication.localInstance }
    package var replicas: ReplicaTable { replication.replicas }

    /// The commit positions to store when this process stops (R300).
    package var finalCommits: [PartitionID: FinalCommit] {
        var commits: [PartitionID: FinalCommit] = [:]
        for replica in replicas.all { commits[replica.partition] = replica.finalCommit }
        return commits
    }

    // MARK: Events

    package mutating func handle(_ event: ReplicaEvent, of partition: PartitionID, now: UInt64) {
        replication.handle(event, of: partition, now: now)
    }

    /// Passes a tick or a link change to the replicas of the partitions that this process owns.
    package mutating func handleAll(_ event: ReplicaEvent, now: UInt64) {
        replication.handleAll(event, now: now)
    }

    package mutating func receive(_ frame: ReplicationFrame, from sender: NodeIncarnation, now: UInt64) {
        replication.receive(frame, from: sender, now: now)
    }

    /// Reports that a journal batch and all earlier batches are synced.
    package mutating func didPersist(batch: UInt64, now: UInt64) {
        replication.didPersist(batch: batch, now: now)
    }

    /// Passes each changed partition configuration in `map` to its replica.
    package mutating func applyMap(_ map: ClusterMap, now: UInt64) {
        // Most versions change only a few partitions. A configuration depends on no other partition, so the
        // others need no work unless something else has changed, such as a node.
        var context: ClusterMap = map
        context.version = MapVersion(rawValue: 0)
        context.partitions = []
        let hasSameContext: Bool = context == appliedContext
        appliedContext = context
        for (number, state) in map.partitions.enumerated() {
            let partition = PartitionID(number)
            if hasSameContext, hasApplied(state, of: partition) { continue }
            var configuration = PartitionConfiguration(
                epoch: state.epoch, revision: state.revision.rawValue, owner: state.owner,
                inSync: state.inSync, learners: state.learners, leaving: map.leavingReplicas(state),
                replaced: map.replacedReplicas(state), inSyncMin: map.inSyncMin)
            configuration.bypassedReplicas = map.bypassedReplicas(state)
            configuration.dataLossGeneration = state.dataLossGeneration
            guard configurations[partition] != configuration else { continue }
            configurations[partition] = configuration
            replication.handle(.configured(configuration), of: partition, now: now)
        }
    }

    /// Returns whether the partition's configuration was computed from `state`. `MapFollower` accepts a
    /// changed entry only if it has a newer epoch or revision (I9), so these two numbers identify the entry.
    private func hasApplied(_ state: PartitionState, of partition: PartitionID) -> Bool {
        guard let applied = configurations[partition] else { return false }
        return applied.epoch == state.epoch && applied.revision == state.revision.rawValue
    }

    /// Appends the host's records. Records of an epoch that this process no longer owns are dropped.
    package mutating func append(_ records: [(partition: PartitionID, record: LogRecord)], now: UInt64) {
        var index = 0
        while index < records.count {
            let partition = records[index].partition
            let epoch = replicas.ownedEpoch(of: partition)
            var run: [LogRecord] = []
            while index < records.count, records[index].partition == partition {
                if records[index].record.mark.epoch == epoch { run.append(records[index].record) }
                index += 1
            }
            if !run.isEmpty { replication.handle(.append(run), of: partition, now: now) }
        }
    }

    /// Reports the results of proposed in-sync set changes. `outcomes` has one element per request, or is nil
    /// if the results are unknown.
    package mutating func handleOutcomes(_ requests: [MembershipRequest], _ outcomes: [Outcome]?, now: UInt64)
    {
        guard let outcomes else {
            for request in requests {
                replication.handle(.changeLost(request), of: request.partition, now: now)
            }
            return
        }
        for (request, outcome) in zip(requests, outcomes) {
            switch outcome {
            // Report only these rejections to the replica. They are permanent, because the process named in
            // the request has restarted or is down.
            case .refused(.staleIncarnation), .refused(.notUp):
                replication.handle(.changeRefused(request), of: request.partition, now: now)
            default: break
            }
        }
    }

    /// Reports that a snapshot up to `mark` has replaced a partition's log and state. `epoch` is the sender's
    /// epoch, and `time` is the latest record time in the snapshot.
    package mutating func snapshotInstalled(
        _ mark: LogMark, epochs: [EpochStart], epoch: Epoch, time: UInt64, of partition: PartitionID,
        now: UInt64
    ) {
        recordLatestTime(time, of: partition)
        replication.handle(
            .snapshotInstalled(mark, epochs: epochs, epoch: epoch), of: partition, now: now)
    }

    // MARK: Rounds

    /// Returns the effects of all events since the last round, or nil if there are none.
    package mutating func nextRound(now: UInt64) -> ReplicaRound? {
        let round = replication.finishRound(now: now)
        guard !round.isEmpty else { return nil }
        for case (let partition, .append(let records)) in round.writes {
            if let last = records.last { recordLatestTime(timeOf(last), of: partition) }
        }
        // Capture only these two values, to avoid copying `self` for each action.
        let table = replication.replicas
        let times = latestRecordTimes
        let actions: [ReplicaRound.Action] = round.actions.map { partition, effect in
            var action = ReplicaRound.Action(
                partition: partition, effect: effect, ownedEpoch: table.ownedEpoch(of: partition),
                time: times[Int(partition.rawValue)])
            if case .sendSnapshot = effect { action.epochs = table[partition]?.log.epochs ?? [] }
            return action
        }
        return ReplicaRound(batch: round.batch, writes: round.writes, frames: round.frames, actions: actions)
    }

    private mutating func recordLatestTime(_ time: UInt64, of partition: PartitionID) {
        let index = Int(partition.rawValue)
        latestRecordTimes[index] = max(latestRecordTimes[index], time)
    }
}
