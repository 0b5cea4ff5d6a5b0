import ApusBase
import ApusClusterCore
import ApusReplicationCore
import ApusRuntime
import ApusStorage

/// Connects a simulated process's replicas to its disk, the network and its host. The host is a set of
/// counters or, in whole-node simulations, a real `ActorHost`.
struct SimulatedEnvironment: ReplicaEnvironment {
    let simulation: Simulation
    let index: Int
    let process: SimulatedProcess

    private func storedPartition(_ partition: PartitionID) -> SimulatedPartition {
        simulation.machines[index].disk.partitions[Int(partition.rawValue)]
    }

    // MARK: Journal and state store

    func write(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64) {
        process.journalWrites.append((batch, writes))
        if simulation.settings.measuresHealth { process.health.batchTimes.append(simulation.now) }
        simulation.machines[index].files?.store?.append(writes, batch: batch)
        simulation.syncJournal(index, process)
    }

    func readLog(
        of partition: PartitionID, for replica: ReplicaID, after position: LogPosition, bytesMax: Int
    ) {
        let records = storedPartition(partition).records(after: position, bytesMax: bytesMax)
        process.replication?.handle(
            .logRead(for: replica, after: position, records: records), of: partition, now: simulation.now)
    }

    /// Passes the commit positions to the store in a whole-node simulation. Simulated counters apply their
    /// records in `didCommit` instead.
    func apply(_ committed: [(partition: PartitionID, position: LogPosition)]) {
        process.node?.store.commit(
            committed.map { DurableMark(partition: $0.partition, position: $0.position) })
    }

    func saveTail(of partition: PartitionID, after position: LogPosition, through last: LogPosition) {
        simulation.addTrace("m\(index) saves p\(partition.rawValue) after \(position.rawValue)")
        simulation.report.savedTailCount += 1
        let stored: SimulatedPartition = storedPartition(partition)
        if position < stored.appliedPosition || stored.record(at: last) == nil {
            simulation.checker.fail(
                "R270: m\(index)'s tail of p\(partition.rawValue) is applied or not synced")
        }
        process.replication?.handle(.tailSaved(didSucceed: true), of: partition, now: simulation.now)
    }

    func reportDamage(_ partition: PartitionID, _ reason: String) {
        simulation.addTrace("m\(index) p\(partition.rawValue) is damaged: \(reason)")
        guard storedPartition(partition).damage == nil, simulation.settings.storage != .lossy else { return }
        simulation.checker.fail("m\(index) p\(partition.rawValue) is damaged: \(reason)")
    }

    // MARK: Other nodes

    func send(_ frame: ReplicationFrame, to node: NodeID) {
        guard let me = process.replication?.localInstance else { return }
        simulation.send(
            .replication(frame.encoded(), from: me), from: index,
            to: simulation.machine(node, seenBy: index), isControl: false)
    }

    func sendSnapshot(
        of partition: PartitionID, to replica: ReplicaID, in epoch: Epoch, epochs: [EpochStart]
    ) { simulation.sendSnapshot(replica, partition, epoch, epochs, index, process) }

    func installSnapshot(of partition: PartitionID, oldCopy disposal: CopyDisposal) {
        guard var installation = process.receivedSnapshot.take() else { return }
        installation.disposal = disposal
        ReplicaCopies(simulation, index, process).begin(installation)
    }

    func removeCopy(of partition: PartitionID, releasedIn epoch: Epoch, _ disposal: CopyDisposal) {
        let empty = PartitionSnapshot(mark: .origin, epochs: [], counterState: SimulatedCounter(), time: 0)
        let installation = Installation(
            partition: partition, snapshot: empty, epoch: epoch, disposal: disposal)
        ReplicaCopies(simulation, index, process).begin(installation)
    }

    func discardSnapshot(of partition: PartitionID) { process.receivedSnapshot = nil }

    // MARK: Control plane

    func propose(_ commands: [Command], for requests: [MembershipRequest]) {
        simulation.propose(commands, for: requests, index, process)
    }

    func handOver(_ partition: PartitionID, to instance: NodeIncarnation, by command: Command) {
        simulation.addTrace(
            "m\(index) hands p\(partition.rawValue) over to \(instance)")
        simulation.propose([command], for: [], index, process)
    }

    // MARK: Host

    func didCommit(_ position: LogPosition, of partition: PartitionID, isOwner: Bool) {
        guard let node = process.node else {
            return simulation.handleCommit(position, partition, index, process)
        }
        simulation.handleHostCommit(position, partition, index, process, node)
        if isOwner { node.events.append(.committed(partition, position)) }
    }

    func beginEpoch(_ partition: PartitionID, in epoch: Epoch, after end: LogMark, time: UInt64) {
        guard let node = process.node else {
            return simulation.startHosting(epoch, end, partition, index, process)
        }
        let end = LogEnd(epoch: end.epoch, position: end.position, hash: end.hash, time: time)
        node.events.append(.lead(partition, epoch, after: end))
    }

    func serve(_ partition: PartitionID, in epoch: Epoch) {
        simulation.withChecker(at: index) { $0.recordServing(partition, epoch, by: index, process.number) }
        simulation.addTrace("m\(index) serves p\(partition.rawValue) in epoch \(epoch.rawValue)")
        if storedPartition(partition).damage != nil {
            simulation.checker.fail("D101: m\(index) serves the damaged p\(partition.rawValue)")
        }
        process.hosts[partition]?.isServing = true
        process.node?.events.append(.serve(partition, epoch))
    }

    func endOwnership(_ partition: PartitionID, in epoch: Epoch) {
        simulation.addTrace("m\(index) no longer owns p\(partition.rawValue), epoch \(epoch.rawValue)")
        simulation.endCounter(partition, index, process)
        process.node?.events.append(.standDown(partition, epoch))
    }

    func completeRead(_ read: UInt64, of partition: PartitionID, isConfirmed: Bool) {
        if let node = process.node {
            node.reads.removeValue(forKey: read)?(isConfirmed)
        } else {
            simulation.completeRead(read, partition, isConfirmed, index, process)
        }
    }
}
