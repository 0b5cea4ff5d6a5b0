#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusCluster

@Suite("Cluster replication with a mock actor host", .systemTier, .serialized)
struct ReplicationTests {
    /// The running members of a test cluster and their hosts.
    private final class RunningCluster {
        let lab: ClusterLab
        var members: [Int: ClusterMember] = [:]
        var hosts: [Int: RecordingHost] = [:]
        /// Node numbers in the order of their latest start.
        private var startOrder: [Int] = []

        init(_ lab: ClusterLab) { self.lab = lab }

        func start(
            _ number: Int, replication: ReplicationSettings = ClusterLab.replication,
            journalBytesMax: Int? = nil, decides: Bool = true
        ) async throws {
            startOrder.removeAll { $0 == number }
            startOrder.append(number)
            members[number] = try await lab.start(
                number, replication: replication, journalBytesMax: journalBytesMax, decides: decides
            ) { [lab] failure in
                lab.failed(number, failure)
            } host: { store, _ in
                let host = RecordingHost(store)
                hosts[number] = host
                return host
            }
        }

        func stop() async {
            for number in members.keys.sorted() { await members[number]?.stop() }
        }

        /// Waits for a matching map on the longest-running node, because a restarted node begins with an
        /// outdated map.
        func waitForMap(
            _ what: String, where isMatch: @escaping @Sendable (ClusterMap) -> Bool
        ) async throws -> ClusterMap {
            let oldest = startOrder.first { members[$0] != nil }
            let mapCache = try #require(oldest.flatMap { members[$0] }).control.maps
            return try await withTimeout(what) { await mapCache.first(where: isMatch) }
        }

        func waitUntilSettled(_ count: Int) async throws -> ClusterMap {
            try await waitForMap("\(count) nodes with all copies in place") {
                ClusterLab.isSettled($0, nodes: count)
            }
        }

        /// Waits for the last move. A returning node regains its replicas first, and ownership later.
        func waitUntilReturned(_ node: NodeID) async throws -> ClusterMap {
            try await waitForMap("the returned node owns partitions") { map in
                ClusterLab.isSettled(map, nodes: 3) && map.partitions.contains { $0.owner?.node == node }
            }
        }

        /// Crashes a node and declares it down as an operator would.
        func failNode(_ node: NodeState) async throws {
            await members.removeValue(forKey: Int(node.id.rawValue))?.abandon()
            let survivor = try #require(members.values.first)
            try await withTimeout("the operator's command") {
                while true {
                    let outcomes = try? await survivor.control.propose([
                        .nodeDown(node.id, node.incarnation, .operator)
                    ])
                    if outcomes == [.accepted] || outcomes == [.refused(.notUp)] { return }
                }
            }
        }

        /// Whether every journal has trimmed the first record of every partition.
        func areJournalsTrimmed(_ map: ClusterMap) async throws -> Bool {
            for member in members.values {
                for number in map.partitions.indices {
                    let records = try await withTimeout("the journal") {
                        await withCheckedContinuation { continuation in
                            member.replicas.store.readLog(
                                of: PartitionID(number), after: .zero, bytesMax: 1
                            ) { continuation.resume(returning: $0) }
                        }
                    }
                    if records != nil { return false }
                }
            }
            return true
        }

        /// Grants ownership of a partition, as the controller would.
        func promote(_ instance: NodeIncarnation, to partition: PartitionID) async throws {
            let member = try #require(members.values.first)
            try await withTimeout("the grant of partition \(partition.rawValue)") {
                while true {
                    guard let revision = await member.control.currentMap()?[partition]?.revision else {
                        continue
                    }
                    let outcomes = try? await member.control.propose([
                        .promote(partition, revision, to: instance)
                    ])
                    if outcomes == [.accepted] { return }
                }
            }
        }

        func waitUntilServing(
            _ partition: PartitionID, _ instance: NodeIncarnation, _ epoch: Epoch
        ) async throws {
            let host = try #require(hosts[Int(instance.node.rawValue)])
            try await withTimeout("partition \(partition.rawValue) is served") {
                await host.waitForEvent {
                    if case .serve(partition, epoch) = $0 { true } else { false }
                }
            }
        }

        func write(
            _ name: String, to partition: PartitionID, at instance: NodeIncarnation
        ) async throws -> LogPosition {
            let host = try #require(hosts[Int(instance.node.rawValue)])
            let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey([name]))
            let outcome = try await withTimeout("a commit") {
                await host.write(address, Array(name.utf8), to: partition)
            }
            guard case .committed(let position) = outcome else { throw ClusterLab.Failure.stopped }
            return position
        }
    }

    private func startCluster(
        replication: ReplicationSettings = ClusterLab.replication, journalBytesMax: Int? = nil
    ) async throws -> RunningCluster {
        let running = RunningCluster(try ClusterLab())
        for number in 1...3 {
            try await running.start(number, replication: replication, journalBytesMax: journalBytesMax)
        }
        return running
    }

    @Test("After bootstrapping three nodes, every partition has an owner and a follower, and commits")
    func bootstrappedClusterCommits() async throws {
        let running = try await startCluster()
        let map = try await running.waitUntilSettled(3)
        #expect(map.voters.voters.count == 3)
        for (number, partition) in map.partitions.enumerated() {
            let id = PartitionID(number)
            let owner = try #require(partition.owner)
            try await running.waitUntilServing(id, owner, partition.epoch)
            _ = try await running.write("a", to: id, at: owner)
            let host = try #require(running.hosts[Int(owner.node.rawValue)])
            #expect(try await withTimeout("a confirmation") { await host.confirmRead(id) })
        }
        await running.stop()
    }

    @Test("R1: a record is not committed until the follower has synced it")
    func commitWaitsForFollowerSync() async throws {
        var settings = ClusterLab.replication
        // Prevent the in-sync set from shrinking during the test.
        settings.shrinkAfterMicros = 600_000_000
        let running = try await startCluster(replication: settings)
        let map = try await running.waitUntilSettled(3)
        let partition = PartitionID(0)
        let state = try #require(map[partition])
        let owner = try #require(state.owner)
        try await running.waitUntilServing(partition, owner, state.epoch)
        let before = try await running.write("before", to: partition, at: owner)

        let follower = try #require(state.inSync.first { $0.node != owner.node })
        let pausedFollower = try #require(running.members[Int(follower.node.rawValue)])
        await pausedFollower.transport.pauseReading(owner.node, on: .data, true)
        let host = try #require(running.hosts[Int(owner.node.rawValue)])
        let writeOutcome = Mutex<RecordingHost.Outcome?>(nil)
        let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey(["held"]))
        host.write(address, [1], to: partition) { outcome in writeOutcome.withLock { $0 = outcome } }
        let member = try #require(running.members[Int(owner.node.rawValue)])
        try await withTimeout("the owner's own disk") {
            while await member.replicas.durablePosition(partition) < before.next { await Task.yield() }
        }
        // The owner has synced the record, but must not commit it while the follower is paused.
        #expect(writeOutcome.withLock { $0 } == nil)
        #expect(await member.replicas.commitPosition(partition) == before)

        await pausedFollower.transport.pauseReading(owner.node, on: .data, false)
        try await withTimeout("the commit") {
            while writeOutcome.withLock({ $0 }) == nil { await Task.yield() }
        }
        #expect(writeOutcome.withLock { $0 } == .committed(before.next))
        await running.stop()
    }

    @Test("A restarted follower responds to a probe that arrives before it has registered")
    func followerRespondsToEarlyProbe() async throws {
        var settings = ClusterLab.replication
        // Disable probe retries, and keep the follower in the in-sync set.
        (settings.resendAfterMicros, settings.shrinkAfterMicros) = (600_000_000, 600_000_000)
        let running = try await startCluster(replication: settings)
        let partition = PartitionID(0)
        let state = try #require(try await running.waitUntilSettled(3)[partition])
        let owner = try #require(state.owner)
        try await running.waitUntilServing(partition, owner, state.epoch)
        let before = try await running.write("before", to: partition, at: owner)
        let follower = Int(try #require(state.inSync.first { $0.node != owner.node }).node.rawValue)
        await running.members.removeValue(forKey: follower)?.abandon()
        try await running.start(follower, replication: settings)
        #expect(try await running.write("after", to: partition, at: owner) == before.next)
        await running.stop()
    }

    @Test(
        "A follower takes over from a crashed node without data loss, and the node rejoins",
        arguments: 1...TestTier.choose(quick: 1, system: 3))
    func failoverLosesNoData(dying: Int) async throws {
        let running = try await startCluster()
        let map = try await running.waitUntilSettled(3)
        var owned: [PartitionID] = []
        for (number, partition) in map.partitions.enumerated() {
            let id = PartitionID(number)
            let owner = try #require(partition.owner)
            try await running.waitUntilServing(id, owner, partition.epoch)
            _ = try await running.write("before", to: id, at: owner)
            if owner.node == ClusterLab.node(dying) { owned.append(id) }
        }
        #expect(!owned.isEmpty, "the planner gives every node something")

        let dead = try #require(map[ClusterLab.node(dying)])
        try await running.failNode(dead)
        let after = try await running.waitUntilSettled(2)
        for id in owned {
            let partition = try #require(after[id])
            let owner = try #require(partition.owner)
            #expect(owner.node != dead.id)
            try await running.waitUntilServing(id, owner, partition.epoch)
            _ = try await running.write("after", to: id, at: owner)
        }

        try await running.start(dying)
        let again = try await running.waitUntilReturned(dead.id)
        #expect(again[dead.id]?.incarnation ?? dead.incarnation > dead.incarnation)
        for (number, partition) in again.partitions.enumerated() {
            let id = PartitionID(number)
            let owner = try #require(partition.owner)
            try await running.waitUntilServing(id, owner, partition.epoch)
            let end = try await running.write("again", to: id, at: owner)
            // Every in-sync replica has all acknowledged writes.
            for member in partition.inSync {
                let store = try #require(running.hosts[Int(member.node.rawValue)]).store
                try await waitUntilApplied(id, end, at: store)
                for name in owned.contains(id) ? ["before", "after", "again"] : ["before", "again"] {
                    let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey([name]))
                    #expect(try store.actor(at: address, in: id)?.state == Array(name.utf8))
                }
            }
        }
        await running.stop()
    }

    @Test("I19: a running node that is declared down stops and acknowledges no more writes")
    func nodeDeclaredDownStops() async throws {
        let running = try await startCluster()
        let map = try await running.waitUntilSettled(3)
        let partition = PartitionID(0)
        let owner = try #require(map[partition]?.owner)
        try await running.waitUntilServing(partition, owner, try #require(map[partition]).epoch)
        _ = try await running.write("before", to: partition, at: owner)
        let number = Int(owner.node.rawValue)
        let zombie = try #require(running.members[number])
        running.members[number] = nil
        let host = try #require(running.hosts[number])
        let survivor = try #require(running.members.values.first)
        try await withTimeout("the operator's command") {
            while true {
                let command = Command.nodeDown(owner.node, owner.incarnation, .operator)
                let outcomes = try? await survivor.control.propose([command])
                if outcomes == [.accepted] || outcomes == [.refused(.notUp)] { return }
            }
        }
        let failure = try await withTimeout("the end of the life") { [lab = running.lab] in
            await lab.failure(of: number)
        }
        guard case .refused(.staleIncarnation) = failure else {
            Issue.record("\(failure)")
            return
        }
        let after = try await running.waitUntilSettled(2)
        let newOwner = try #require(after[partition]?.owner)
        #expect(newOwner.node != owner.node)
        try await running.waitUntilServing(partition, newOwner, try #require(after[partition]).epoch)
        let position = try await running.write("after", to: partition, at: newOwner)
        // The old owner must neither acknowledge another write nor commit as far as the new owner has.
        let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey(["late"]))
        host.write(address, [1], to: partition) { outcome in
            if case .committed = outcome { Issue.record("acknowledged by a life that is over") }
        }
        #expect(await zombie.replicas.commitPosition(partition) < position)
        await zombie.abandon()
        await running.stop()
    }

    @Test("A restarted follower resumes replication without any other map change")
    func restartedFollowerResumesReplication() async throws {
        var settings = ClusterLab.replication
        // Make the owner wait for the follower instead of shrinking the in-sync set.
        settings.shrinkAfterMicros = 600_000_000
        let running = RunningCluster(try ClusterLab(members: 2))
        for number in 1...2 { try await running.start(number, replication: settings) }
        let before = try await running.waitUntilSettled(2)
        let partition = PartitionID(0)
        // Commit a write so that both replicas have the full log. Otherwise, the replica with the shorter log
        // would hand over ownership (R20).
        let former = try #require(before[partition])
        let last = try #require(former.owner)
        try await running.waitUntilServing(partition, last, former.epoch)
        _ = try await running.write("first", to: partition, at: last)
        await running.stop()
        for number in 1...2 { try await running.start(number, replication: settings, decides: false) }
        let bothUp = try await running.waitForMap("both lives") { map in
            before.nodes.allSatisfy { old in
                map[old.id].map { $0.instance != old.instance && $0.isUp } ?? false
            }
        }
        #expect(bothUp[partition]?.inSync.count == 2)
        let owner = try #require(bothUp[ClusterLab.node(1)]?.instance)
        try await running.promote(owner, to: partition)
        let granted = try await running.waitForMap("the grant") { $0[partition]?.owner == owner }
        try await running.waitUntilServing(partition, owner, try #require(granted[partition]).epoch)
        _ = try await running.write("before", to: partition, at: owner)

        await running.members.removeValue(forKey: 2)?.abandon()
        try await running.start(2, replication: settings, decides: false)
        _ = try await running.write("after", to: partition, at: owner)
        await running.stop()
    }

    @Test("The only voter can restart when all of its known peers are non-voters")
    func soleVoterCanRestart() async throws {
        let running = RunningCluster(try ClusterLab(members: 2))
        // Without a controller, node 2 never becomes a voter.
        for number in 1...2 { try await running.start(number, decides: false) }
        let before = try await running.waitForMap("both nodes") { $0.nodes.count(where: \.isUp) == 2 }
        await running.stop()
        for number in 1...2 { try await running.start(number, decides: false) }
        _ = try await running.waitForMap("both lives") { map in
            before.nodes.allSatisfy { old in
                map[old.id].map { $0.instance != old.instance && $0.isUp } ?? false
            }
        }
        await running.stop()
    }

    @Test("D22: a node that falls behind the retained journal receives a snapshot")
    func laggingNodeReceivesSnapshot() async throws {
        let running = try await startCluster(journalBytesMax: 64 << 10)
        let map = try await running.waitUntilSettled(3)
        let dead = try #require(map[ClusterLab.node(3)])
        try await running.failNode(dead)
        let without = try await running.waitUntilSettled(2)
        let filling = [UInt8](repeating: 7, count: 20 << 10)
        for (number, partition) in without.partitions.enumerated() {
            let owner = try #require(partition.owner)
            try await running.waitUntilServing(PartitionID(number), owner, partition.epoch)
        }
        // Write until both remaining nodes have trimmed the start of their journals, which happens after
        // their state stores sync.
        for round in 0... {
            for (number, partition) in without.partitions.enumerated() {
                let owner = try #require(partition.owner)
                let host = try #require(running.hosts[Int(owner.node.rawValue)])
                let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey(["f\(round)"]))
                let id = PartitionID(number)
                let outcome = try await withTimeout("a commit") { await host.write(address, filling, to: id) }
                guard case .committed(let position) = outcome else { throw ClusterLab.Failure.stopped }
                try await waitUntilApplied(id, position, at: host.store)
            }
            if round >= 20, try await running.areJournalsTrimmed(without) { break }
            try #require(round < 2_000, "the journals keep everything")
        }
        try await running.start(3, journalBytesMax: 64 << 10)
        let again = try await running.waitUntilReturned(ClusterLab.node(3))
        let back = try #require(running.hosts[3]).store
        var copies = 0
        for (number, partition) in again.partitions.enumerated()
        where partition.inSync.contains(ClusterLab.replica(3)) {
            let id = PartitionID(number)
            copies += 1
            let owner = try #require(partition.owner)
            try await running.waitUntilServing(id, owner, partition.epoch)
            let end = try await running.write("again", to: id, at: owner)
            try await waitUntilApplied(id, end, at: back)
            for name in 0..<20 {
                let address = try ActorAddress(kind: ActorKind("note"), key: ActorKey(["f\(name)"]))
                #expect(try back.actor(at: address, in: id)?.state == filling)
            }
        }
        #expect(copies > 0)
        let received = await running.members[3]?.replicas.snapshots.installedCount
        #expect(received ?? 0 > 0, "the journal reached back far enough, and nothing was shown")
        await running.stop()
    }

    @Test("Snapshots queued for disconnected nodes do not block other snapshots")
    func disconnectedNodesBlockNoSnapshots() async throws {
        let running = try await startCluster()
        let map = try await running.waitUntilSettled(3)
        let number = try #require(
            map.partitions.indices.first { map.partitions[$0].owner?.node == ClusterLab.node(1) })
        let snapshots = try #require(running.members[1]).replicas.snapshots
        let epoch = map.partitions[number].epoch
        // Queue more snapshots for unreachable nodes than the limit on concurrent transfers allows.
        for other in 10..<14 {
            await snapshots.send(PartitionID(number), to: ClusterLab.replica(other), in: epoch, epochs: [])
        }
        await snapshots.send(PartitionID(number), to: ClusterLab.replica(2), in: epoch, epochs: [])
        // The transfer to node 2 must still run. It ends when node 2 declines the unneeded snapshot.
        try await withTimeout("the end of the one that can be sent", limit: .seconds(15)) {
            while await snapshots.endedCount == 0 { try await Task.sleep(for: .milliseconds(10)) }
        }
        #expect(await snapshots.endedCount == 1)
        await running.stop()
    }

    private func waitUntilApplied(
        _ partition: PartitionID, _ end: LogPosition, at store: ReplicationDriver
    ) async throws {
        try await withTimeout("tables with everything") {
            while store.appliedPosition(of: partition) < end {
                store.requestApply([partition])
                await Task.yield()
            }
        }
    }
}

extension ReplicaLoop {
    /// Returns the last position of the partition's log that is synced on this node.
    fileprivate func durablePosition(_ partition: PartitionID) -> LogPosition {
        replication?.replicas[partition]?.durablePosition ?? .zero
    }

    /// Returns the last position that this node knows to be committed.
    fileprivate func commitPosition(_ partition: PartitionID) -> LogPosition {
        replication?.replicas[partition]?.commitPosition ?? .zero
    }
}
#endif
