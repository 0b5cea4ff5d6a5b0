import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// The invariants checked after each event that a process handles.
extension Simulation {
    func checkInvariants(_ index: Int) {
        // Skip clients, whose indices follow those of the machines, and processes that have not registered
        // yet.
        guard index < machines.count, let process = machines[index].process, let instance = process.instance
        else {
            return
        }
        // I19: a process stops acting in an incarnation once it learns that the incarnation has ended.
        if process.client.instance != nil, let node = process.client.map?[instance.node],
            node.instance != instance || !node.isUp
        {
            return checker.fail("I19: m\(index) runs as \(instance), although its map says \(node.instance)")
        }
        assertCoreInvariants(of: process)
        if !settings.isBootstrapped { inspectCluster(index, process) }
        guard let replication = process.replication else { return }
        for number in 0..<settings.partitionCount {
            guard let replica = replication.replicas[PartitionID(number)], let owner = replica.owner else {
                continue
            }
            for peer in owner.peers { checkProgress(peer, of: number, at: index) }
            // Check that an owner whose in-memory log exceeds `tailBytesMax` has evicted all records that are
            // committed and durable (I18).
            let safe = min(replica.commitPosition, replica.durablePosition)
            if owner.isServing, replica.log.base.position < safe,
                replica.log.byteCount > settings.extremes.tailBytesMax
            {
                checker.fail("I18: m\(index) keeps \(replica.log.byteCount) bytes of p\(number) in memory")
            }
            if owner.pendingAdds.count > Self.pendingMax || owner.readCount > Self.readsMax {
                checker.fail("I18: m\(index) lets requests of p\(number) pile up")
            }
        }
    }

    /// Runs the cores' own checks on a sample of the events, because they scan whole logs and maps. With a
    /// disabled rule, the checker must report the violation instead.
    private func assertCoreInvariants(of process: SimulatedProcess) {
        guard report.events.isMultiple(of: Self.eventsPerScan), settings.disabledRule == nil else { return }
        process.server.raft.assertInvariants()
        process.server.state.assertInvariants()
        for number in 0..<settings.partitionCount {
            process.replication?.replicas[PartitionID(number)]?.assertInvariants()
        }
    }

    private static let eventsPerScan: Int = 128
    private static let pendingMax = 16
    private static let readsMax = 64

    private func checkProgress(_ peer: Progress, of partition: Int, at index: Int) {
        // Check that the owner credits acknowledgements only to the replica that sent them (I11).
        if let process = peer.process, process.replica != peer.replica {
            checker.fail("I11: m\(index) counts what \(process) says of p\(partition) for \(peer.replica)")
        }
        // Check that the bytes in flight to the peer exceed `windowBytesMax` by at most one append (I18).
        let record = settings.whole == nil ? Self.recordBytesMax : Self.actorRecordBytesMax
        let limit = settings.extremes.windowBytesMax + max(settings.extremes.appendBytesMax, record)
        if peer.inFlightBytes > limit {
            checker.fail("I18: m\(index) has \(peer.inFlightBytes) bytes on the way to \(peer.replica)")
        }
    }

    /// An upper bound on the record size of the counter host.
    private static let recordBytesMax = 400
    /// An upper bound on the record size in whole-node simulations.
    private static let actorRecordBytesMax = 64 << 10
}
