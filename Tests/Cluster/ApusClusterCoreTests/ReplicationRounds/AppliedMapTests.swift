import ApusBase
import ApusReplicationCore
import Testing

@testable import ApusClusterCore

/// `ProcessReplicas.applyMap` skips the partitions that a map has not changed. These tests compare its result
/// with that of a new process, which skips none.
@Suite("Applying successive maps to replicas") struct AppliedMapTests {
    private var plane: ControlPlane = ControlPlane(nodes: 3, partitions: 2)

    init() {
        #expect(plane.promote(0, to: 1) == .accepted)
        #expect(plane.addLearner(0, 2) == .accepted)
        #expect(plane.changeInSync(0, .add(plane.instance(2))) == .accepted)
    }

    /// Returns the configurations of a process that has applied `maps` in their order.
    private func configurations(after maps: [ClusterMap]) -> [PartitionConfiguration?] {
        let instance: NodeIncarnation = plane.instance(1)
        let partitions: [PartitionID] = plane.map.partitions.indices.map { PartitionID($0) }
        let replicas: [Replica] = partitions.map {
            Replica(
                partition: $0, me: instance, log: LogTail(base: .origin, epochs: []),
                promised: Epoch(rawValue: 0), committed: .zero)
        }
        var process = ProcessReplicas(replicas, of: instance, times: partitions.map { _ in 0 }) { _ in 0 }
        for map in maps { process.applyMap(map, now: 1) }
        return partitions.map { process.replicas[$0]?.configuration }
    }

    private func expectApplied(_ changed: ClusterMap, after former: ClusterMap) {
        #expect(configurations(after: [changed]) != configurations(after: [former]))
        #expect(configurations(after: [former, changed]) == configurations(after: [changed]))
    }

    @Test("A change of one partition reaches its replica")
    mutating func changedPartitionIsApplied() {
        let former: ClusterMap = plane.map
        #expect(plane.addLearner(1, 3) == .accepted)
        expectApplied(plane.map, after: former)
    }

    @Test("A change of a node, a setting or the bootstrap reaches unchanged partitions")
    func changeOutsidePartitionsIsApplied() {
        let changes: [(inout ClusterMap) -> Void] = [
            { $0.nodes[1].liveness = .down },
            { $0.settings.inSyncMin = 2 },
            { $0.bootstrap = .replicating(replicaCount: 2) },
        ]
        for change in changes {
            var changed: ClusterMap = plane.map
            change(&changed)
            expectApplied(changed, after: plane.map)
        }
    }

    /// One control log never produces this pair of maps, but voters whose disks were rolled back can.
    @Test("A newer epoch reaches its replica even if the revision is the same")
    func newerEpochWithSameRevisionIsApplied() {
        var changed: ClusterMap = plane.map
        changed.version.rawValue += 1
        changed.partitions[0].epoch.rawValue += 1
        changed.partitions[0].owner = plane.instance(2)
        var follower: MapFollower = plane.follower
        #expect(follower.applyUpdate(.snapshot(changed)) == .followed)
        expectApplied(changed, after: plane.map)
    }

    @Test("A node accepts no change of a partition that keeps its epoch and revision")
    func changeWithSameEpochAndRevisionIsRejected() {
        var changed: ClusterMap = plane.map
        changed.version.rawValue += 1
        changed.partitions[0].learners = [plane.instance(3).replica]
        let change: MapChange = .partition(PartitionID(0), changed.partitions[0])
        let delta = MapDelta(from: plane.map.version, to: changed.version, changes: [change])
        for update in [MapUpdate.snapshot(changed), .delta(delta)] {
            var follower: MapFollower = plane.follower
            #expect(follower.applyUpdate(update) != .followed)
            #expect(follower.map == plane.map)
        }
    }
}
