import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// A snapshot that is about to replace a machine's copy of a partition. An empty snapshot deletes the copy.
struct Installation {
    var partition: PartitionID
    var snapshot: PartitionSnapshot
    /// The epoch of the owner that has sent the snapshot or released the copy.
    var epoch: Epoch
    var disposal: CopyDisposal = .delete
}

/// Replaces and deletes the copies of one process, as its replicas decide.
struct ReplicaCopies {
    let simulation: Simulation
    let machine: SimulatedMachine
    let process: SimulatedProcess

    init(_ simulation: Simulation, _ index: Int, _ process: SimulatedProcess) {
        self.simulation = simulation
        machine = simulation.machines[index]
        self.process = process
    }

    /// Offers a snapshot to its replica. Returns false if the journal is busy and the caller must retry.
    func receive(_ snapshot: PartitionSnapshot, of partition: PartitionID, in epoch: Epoch) -> Bool {
        guard process.replication?.replicas[partition]?.wantsSnapshot(snapshot.mark, epoch: epoch) == true,
            machine.freeSpace == .ample
        else { return true }
        let isJournalBusy = !process.journalWrites.isEmpty || process.isJournalSyncing
        if simulation.settings.storage == nil, isJournalBusy { return false }
        process.receivedSnapshot = Installation(partition: partition, snapshot: snapshot, epoch: epoch)
        process.replication?.handle(
            .snapshotReady(snapshot.mark, epochs: snapshot.epochs, epoch: epoch), of: partition,
            now: simulation.now)
        simulation.finishRound(machine.index)
        return true
    }

    /// Starts an installation, which takes time only in storage plans.
    func begin(_ installation: Installation) {
        guard simulation.settings.storage != nil else {
            finish(installation)
            return
        }
        simulation.events.schedule(
            .installed(machine: machine.index, process: process.number, installation),
            at: simulation.now + simulation.draw(1_000...100_000))
    }

    func finish(_ installation: Installation) {
        let partition = installation.partition
        let snapshot = installation.snapshot
        if process.journalWrites.contains(where: { $0.writes.contains { $0.partition == partition } }) {
            begin(installation)
            return
        }
        simulation.addTrace(
            "m\(machine.index) installs a snapshot of p\(partition.rawValue) up to \(snapshot.mark), "
                + "old copy: \(installation.disposal)")
        if simulation.settings.storage != nil { check(installation) }
        machine.disk.partitions[Int(partition.rawValue)].install(snapshot)
        process.damagedAtStart.remove(partition)
        process.replication?.snapshotInstalled(
            snapshot.mark, epochs: snapshot.epochs, epoch: installation.epoch, time: snapshot.time,
            of: partition, now: simulation.now)
    }

    /// I210: a copy is set aside if it has applied a record that the owner lacks, and not without a reason.
    private func check(_ installation: Installation) {
        let stored = machine.disk.partitions[Int(installation.partition.rawValue)]
        let tree = simulation.recordTrees[installation.partition, default: RecordTree()]
        let name = "I210: m\(machine.index)'s copy of p\(installation.partition.rawValue)"
        if installation.snapshot.mark == .origin { simulation.report.removedCopyCount += 1 }
        if installation.disposal == .setAside {
            simulation.report.setAsideCount += 1
            let isLossPossible = simulation.settings.storage == .lossy || stored.damage != nil
            if !isLossPossible || tree.log(of: installation.epoch, contains: stored.end.hash) {
                simulation.checker.fail("\(name) is set aside, although the owner has its commits")
            }
        } else if let applied = stored.hash(at: stored.appliedPosition),
            !tree.log(of: installation.epoch, contains: applied)
        {
            simulation.checker.fail("\(name) is discarded, although the owner lacks its commits")
        }
    }

    // MARK: Releases (R21)

    func requestReleases() {
        guard let map = process.replicaMap?.map, var replicas = process.replication else { return }
        let requests = process.release.requests(for: &replicas, in: map, now: simulation.now)
        process.replication = replicas
        for (owner, frame) in requests { send(frame, isResponse: false, to: owner) }
    }

    func receiveRelease(_ bytes: [UInt8], isResponse: Bool, from sender: NodeIncarnation) throws {
        guard var replicas = process.replication else { return }
        let frame = try ReplicationFrame.decode(bytes)
        if isResponse {
            process.release.receive(frame, from: sender, into: &replicas, now: simulation.now)
            process.replication = replicas
        } else if let response = ReplicaRelease.response(
            to: frame, from: sender.node, replicas: replicas.replicas)
        {
            send(response, isResponse: true, to: sender.node)
        }
    }

    private func send(_ frame: ReplicationFrame, isResponse: Bool, to node: NodeID) {
        simulation.finishRound(machine.index)
        guard let sender = process.instance else { return }
        simulation.send(
            .release(frame.encoded(), isResponse: isResponse, from: sender), from: machine.index,
            to: Simulation.machine(node), isControl: false)
    }
}
