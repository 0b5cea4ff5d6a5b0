#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import ApusMesh
import TestTiers
import Testing

@testable import ApusCluster

@Suite("Gossip between cluster members", .systemTier, .serialized)
struct GossipTests {
    /// Gossip settings whose intervals are one tenth of the defaults, to speed up failure detection.
    private static let fastSettings = {
        var settings = SwimSettings()
        settings.tickInterval = .milliseconds(20)
        settings.probePeriod = .milliseconds(100)
        settings.directTimeout = .milliseconds(30)
        settings.gossipPeriod = .milliseconds(20)
        return settings
    }()

    private static func start(_ number: Int, in lab: ClusterLab) async throws -> ClusterMember {
        try await lab.start(number, gossip: fastSettings) { store, _ in RecordingHost(store) }
    }

    /// Waits until the member is registered, and returns its incarnation.
    private static func registeredIncarnation(of member: ClusterMember) async throws -> NodeIncarnation {
        try await withTimeout("a life") {
            while true {
                if let instance = await member.control.instance { return instance }
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    /// Waits until `member` reports node `number` in the given state.
    private static func await(
        _ state: MemberState, of number: Int, at member: ClusterMember,
        where isMatch: @escaping @Sendable (MemberView) -> Bool = { _ in true }
    ) async throws -> MemberView {
        try await withTimeout("node \(number) to seem \(state)") {
            while true {
                let view = await member.gossip.views()[ClusterLab.node(number)]
                if let view, view.state == state, isMatch(view) { return view }
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    @Test("A crashed node becomes unreachable, and its next incarnation is alive")
    func detectsCrashAndRestart() async throws {
        let lab = try ClusterLab()
        var members: [ClusterMember] = []
        for number in 1...3 { members.append(try await Self.start(number, in: lab)) }
        var instances: [NodeIncarnation] = []
        for member in members { instances.append(try await Self.registeredIncarnation(of: member)) }
        for (index, member) in members.enumerated() {
            for number in 1...3 where number != index + 1 {
                let incarnation = instances[number - 1].incarnation
                let view = try await Self.await(.alive, of: number, at: member) {
                    $0.incarnation == incarnation
                }
                #expect(view.isListed)
            }
            #expect(await member.gossip.views().count == 2)
        }
        await members[2].abandon()
        for member in members[...1] {
            let view = try await Self.await(.unreachable, of: 3, at: member)
            #expect(!view.accusers.isEmpty && view.incarnation == instances[2].incarnation)
            // Gossip is advisory and does not change the partition map.
            #expect(await member.control.currentMap()?[ClusterLab.node(3)]?.isUp == true)
        }
        members[2] = try await Self.start(3, in: lab)
        let next = try await Self.registeredIncarnation(of: members[2])
        for member in members[...1] {
            let view = try await Self.await(.alive, of: 3, at: member)
            #expect(view.incarnation == next.incarnation && next.incarnation > instances[2].incarnation)
        }
        // A node that stops gracefully announces its departure.
        await members[2].stop()
        for member in members[...1] { _ = try await Self.await(.left, of: 3, at: member) }
        for member in members[...1] { await member.stop() }
    }

    @Test("Gossip propagates each member's map version")
    func gossipPropagatesMapVersion() async throws {
        let lab = try ClusterLab(members: 2)
        let members = [try await Self.start(1, in: lab), try await Self.start(2, in: lab)]
        let view = try await Self.await(.alive, of: 2, at: members[0]) { $0.meta.mapVersion > 0 }
        #expect(view.age >= .zero)
        for member in members { await member.stop() }
    }
}
#endif
