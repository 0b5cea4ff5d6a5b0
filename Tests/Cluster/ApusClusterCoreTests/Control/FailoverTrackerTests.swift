import ApusBase
import ApusClusterCore
import Testing

@Suite("The node that takes over reports a failover") struct FailoverTrackerTests {
    private let firstNode = NodeID(rawValue: 1)
    private let secondNode = NodeID(rawValue: 2)
    private let partitions = [PartitionID(0), PartitionID(1)]
    private var state = ClusterState()
    private var index: UInt64 = 0
    /// The second node's tracker.
    private var tracker = FailoverTracker(me: NodeID(rawValue: 2))
    private var isLinked = true

    /// Creates a cluster in which the first node owns two partitions and the second node has in-sync replicas
    /// of both.
    init() throws {
        let ring = try #require(HashRing(partitionCount: 2, seed: (3, 4)))
        let one = registration(store: 1)
        let two = registration(store: 2)
        let constants = ClusterConstants(cluster: one.cluster, ring: ring, formats: one.formats)
        run(.initialize(constants, ClusterSettings(replicationFactor: 2), store: one.store, one.profile))
        run(.confirm(try instance(firstNode)))
        run(.register(two))
        run(.confirm(try instance(secondNode)))
        for id in partitions {
            try promote(id, to: firstNode, at: 0)
            run(.addLearner(id, try partition(id).revision, try instance(secondNode).replica))
            let entry = try partition(id)
            run(.changeInSync(id, entry.epoch, entry.revision, .add(try instance(secondNode))))
        }
        tracker.recordContact(from: firstNode, at: .seconds(10))
    }

    private func registration(store: UInt64, node: NodeID? = nil, last: UInt32 = 0) -> Registration {
        Registration(
            cluster: ClusterID(high: 1, low: 2), node: node, store: StoreID(high: 1, low: store),
            lastIncarnation: Incarnation(rawValue: last),
            profile: NodeProfile(meshAddress: "m", clientAddress: "c"),
            formats: FormatVersions(journal: 1, map: 1))
    }

    private func instance(_ node: NodeID) throws -> NodeIncarnation {
        try #require(state.map?[node]).instance
    }
    private func partition(_ id: PartitionID) throws -> PartitionState { try #require(state.map?[id]) }

    private mutating func run(_ command: Command, at seconds: Int = 0) {
        index += 1
        let entry = ClusterEntry(time: Timestamp(rawValue: index), commands: [command])
        if case .refused(let refusal) = state.apply(entry, at: index).outcomes[0] {
            Issue.record("\(refusal)")
        }
        guard let map = state.map else { return }
        tracker.applyMap(map, isLinked: { [isLinked] _ in isLinked }, at: .seconds(seconds))
    }

    private mutating func promote(_ id: PartitionID, to node: NodeID, at seconds: Int) throws {
        run(.promote(id, try partition(id).revision, to: try instance(node)), at: seconds)
    }

    @Test("Partitions of one lost owner are reported together", arguments: [true, false])
    mutating func partitionsOfOneLostOwnerAreReportedTogether(isLinked: Bool) throws {
        self.isLinked = isLinked
        run(.nodeDown(firstNode, try instance(firstNode).incarnation, .silent), at: 12)
        for id in partitions { try promote(id, to: secondNode, at: 13) }
        tracker.recordServing(partitions[0], at: .seconds(14))
        #expect(tracker.takeFailovers(at: .seconds(14)).isEmpty)
        tracker.recordServing(partitions[1], at: .milliseconds(14_500))
        let failovers = tracker.takeFailovers(at: .milliseconds(14_500))
        #expect(failovers.map(\.cause) == [isLinked ? .unresponsive : .disconnected])
        let failover = try #require(failovers.first)
        #expect(failover.previousOwner == firstNode && failover.partitions == partitions)
        #expect(failover.detectionTime == .seconds(2) && failover.duration == .milliseconds(4_500))
        #expect(tracker.takeFailovers(at: .seconds(60)).isEmpty)
    }

    @Test("A partition that is not served delays the report only briefly")
    mutating func aPartitionThatIsNotServedDelaysTheReportOnlyBriefly() throws {
        run(.nodeDown(firstNode, try instance(firstNode).incarnation, .silent), at: 12)
        try promote(partitions[0], to: secondNode, at: 13)
        tracker.recordServing(partitions[0], at: .seconds(13))
        #expect(tracker.takeFailovers(at: .seconds(14)).map(\.partitions) == [[partitions[0]]])
    }

    @Test("A restart is measured from the last contact with the old process")
    mutating func aRestartIsMeasuredFromTheLastContactWithTheOldProcess() throws {
        tracker.recordDisconnect(from: firstNode)
        tracker.recordContact(from: firstNode, at: .seconds(11))
        let last = try instance(firstNode).incarnation.rawValue
        run(.register(registration(store: 1, node: firstNode, last: last)), at: 11)
        for id in partitions {
            try promote(id, to: secondNode, at: 12)
            tracker.recordServing(id, at: .seconds(12))
        }
        let failovers = tracker.takeFailovers(at: .seconds(12))
        #expect(failovers.map(\.cause) == [.restarted] && failovers.map(\.duration) == [.seconds(2)])
    }

    @Test("An owner that declares itself down is reported as removed, not as unresponsive")
    mutating func anOwnerThatDeclaresItselfDownIsNotUnresponsive() throws {
        run(.nodeDown(firstNode, try instance(firstNode).incarnation, .reported), at: 10)
        for id in partitions {
            try promote(id, to: secondNode, at: 11)
            tracker.recordServing(id, at: .seconds(11))
        }
        #expect(tracker.takeFailovers(at: .seconds(11)).map(\.cause) == [.removed])
    }

    @Test("A handover is not a failover")
    mutating func aHandoverIsNotAFailover() throws {
        for id in partitions {
            try promote(id, to: secondNode, at: 11)
            tracker.recordServing(id, at: .seconds(11))
        }
        run(.nodeDown(firstNode, try instance(firstNode).incarnation, .reported), at: 12)
        #expect(tracker.takeFailovers(at: .seconds(60)).isEmpty)
    }
}
