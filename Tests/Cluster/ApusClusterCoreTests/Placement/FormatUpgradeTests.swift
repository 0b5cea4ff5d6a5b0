import ApusBase
import ApusClusterCore
import Testing

@Suite("Raising the format version")
struct FormatUpgradeTests {
    /// Three nodes that exchange their status over a perfect network. Node 1 leads.
    private struct Cluster {
        var plane = ControlPlane(zones: ["", "", ""], version: .v10)
        /// The upgrade state of each node, which runs the previous release until it is upgraded.
        var nodes: [UInt64: FormatUpgrade] = [:]
        var markedNodes: Set<UInt64> = []
        var slowDisks: Set<UInt64> = []
        private var processes: [UInt64: UInt64] = [:]

        init() {
            for node: UInt64 in 1...3 { start(node, supporting: .v10, keeping: .v10) }
        }

        mutating func start(_ node: UInt64, supporting version: FormatVersion, keeping kept: FormatVersion) {
            let status = FormatStatus(release: "1", supported: version, automatic: kept, marked: .v10)
            nodes[node] = FormatUpgrade(me: NodeID(rawValue: node), status: status)
            nodes[node]?.setFirstEra(.zero)
            processes[node, default: 0] += 1
        }

        mutating func upgrade(_ node: UInt64, keeping version: FormatVersion = .v11) {
            start(node, supporting: .v11, keeping: version)
        }

        func link(_ node: UInt64) -> FormatUpgrade.Link {
            .init(store: ControlPlane.store(Int(node)), process: processes[node, default: 0])
        }

        mutating func run(ticks: Int = 30) {
            for _ in 0..<ticks {
                for node in nodes.keys.sorted() {
                    let before = self
                    let effects = nodes[node]?.tick(before.plane.map, isLeader: node == 1) {
                        before.link($0.rawValue)
                    }
                    for effect in effects ?? [] { perform(effect, at: node) }
                }
            }
        }

        private mutating func perform(_ effect: FormatUpgrade.Effect, at node: UInt64) {
            switch effect {
            case .send(let status, let peer):
                let link = link(node)
                nodes[peer.rawValue]?.receive(status, from: NodeID(rawValue: node), over: link)
            case .mark(let version):
                guard !slowDisks.contains(node) else { return }
                markedNodes.insert(node)
                nodes[node]?.recordMarkedVersion(version)
            case .propose(let commands):
                #expect(markedNodes == [1, 2, 3], "every directory is marked before the log has the command")
                plane.run(commands)
            }
        }
    }

    @Test("The version rises after the last node is upgraded and has marked its directory")
    func versionRisesAfterLastNodeIsUpgradedAndHasMarkedItsDirectory() {
        var cluster = Cluster()
        cluster.upgrade(1)
        cluster.upgrade(2)
        cluster.run()
        #expect(cluster.markedNodes.isEmpty && cluster.plane.map.formatVersion == .v10)
        cluster.upgrade(3)
        cluster.slowDisks = [3]
        cluster.run()
        #expect(cluster.markedNodes == [1, 2] && cluster.plane.map.formatVersion == .v10)
        cluster.slowDisks = []
        cluster.run()
        #expect(cluster.plane.map.formatVersion == .v11)
    }

    @Test("A node that is down or was rolled back prevents the format upgrade")
    func nodeThatIsDownOrWasRolledBackPreventsRaise() {
        var cluster = Cluster()
        for node: UInt64 in 1...3 { cluster.upgrade(node, keeping: .v10) }
        cluster.run()
        var rolledBack = cluster
        rolledBack.start(3, supporting: .v10, keeping: .v10)
        cluster.plane.declareDown(3)
        for var cluster in [cluster, rolledBack] {
            cluster.nodes[1]?.request()
            cluster.run()
            #expect(cluster.markedNodes.isEmpty && cluster.plane.map.formatVersion == .v10)
        }
    }

    @Test("A node that pins its format version postpones the upgrade until an operator requests it")
    func pinnedNodePostponesUpgrade() {
        var cluster = Cluster()
        cluster.upgrade(1)
        cluster.upgrade(2)
        cluster.upgrade(3, keeping: .v10)
        cluster.run()
        #expect(cluster.markedNodes.isEmpty && cluster.plane.map.formatVersion == .v10)
        cluster.nodes[2]?.request()
        cluster.run()
        #expect(cluster.plane.map.formatVersion == .v11)
    }

    @Test("W250: version 11 waits for the first era of every node, and stores the highest")
    func upgradeStoresFirstEra() {
        var cluster = Cluster()
        for node: UInt64 in 1...3 { cluster.upgrade(node) }
        let highest = MessageEra(of: Epoch(rawValue: 13), first: .zero)
        cluster.nodes[2]?.setFirstEra(nil)
        cluster.nodes[3]?.setFirstEra(MessageEra(of: Epoch(rawValue: 4), first: .zero))
        cluster.run()
        #expect(cluster.nodes[2]?.needsFirstEra(in: cluster.plane.map) == true)
        #expect(cluster.plane.map.formatVersion == .v10)

        cluster.nodes[2]?.setFirstEra(highest)
        cluster.run()
        #expect(cluster.plane.map.formatVersion == .v11)
        #expect(cluster.plane.map.firstEra == highest)
    }

    @Test("An upgrade is rejected if the members changed; once applied, it excludes older programs")
    func raiseIsRejectedIfMembersChanged() throws {
        var plane = ControlPlane(nodes: 2)
        let stale = Command.raiseFormatVersion(.v3, members: plane.map.nodes.map(\.replica))
        plane.join(store: 3)
        let refusal = Outcome.refused(.staleVersion(plane.map.version))
        #expect(plane.run(stale) == refusal)

        var lagging = plane.follower
        let members = plane.map.nodes.map(\.replica)
        #expect(plane.run(.raiseFormatVersion(.v3, members: members)) == .accepted)
        #expect(plane.run(.raiseFormatVersion(.v2, members: members)) == .accepted)
        #expect(plane.map.formatVersion == .v3)
        #expect(plane.register(store: 4) == .refused(.oldProgram))
        #expect(lagging.applyUpdate(.snapshot(plane.map)) == .followed)
        #expect(try ClusterState.decode(plane.state.encoded()) == plane.state)
    }

    @Test("The status, the upgrade command and its map change match their golden bytes")
    func upgradeMatchesGoldenBytes() throws {
        let status = FormatStatus(release: "1", supported: .v3, automatic: .v2, marked: .v1, requested: .v3)
        #expect(status.encoded() == [1, 1, 49, 3, 2, 1, 3])
        #expect(try FormatStatus.decode([1, 1, 49, 3, 2, 1, 3]) == status)
        var low = status
        low.isLowOnDisk = true
        #expect(low.encoded() == [1, 1, 49, 3, 2, 1, 3, 1])
        #expect(try FormatStatus.decode(low.encoded()) == low)

        let member = ReplicaID(node: NodeID(rawValue: 7), store: StoreID(high: 0, low: 0))
        let entry = ClusterEntry(
            time: Timestamp(rawValue: 5), commands: [.raiseFormatVersion(.v3, members: [member])])
        let entryBytes: [UInt8] = [1, 5, 1, 17, 3, 1, 7] + [UInt8](repeating: 0, count: 16)
        #expect(entry.encoded() == entryBytes)
        #expect(try ClusterEntry.decode(entryBytes) == entry)

        let updateBytes: [UInt8] = [1, 1, 4, 5, 1, 8, 3]
        let update = try MapUpdate.decode(updateBytes)
        #expect(update.encoded() == updateBytes)
        if case .delta(let delta) = update { #expect(delta.changes == [.formatVersion(.v3)]) }
    }
}
