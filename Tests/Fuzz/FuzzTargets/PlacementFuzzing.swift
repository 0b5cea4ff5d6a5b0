import ApusBase

@testable import ApusClusterCore

extension FuzzTarget {
    /// Checks that applying a decoded entry keeps the partition map valid, and that a `MapFollower` reaches
    /// the same map.
    package static let clusterEntry = FuzzTarget(
        "ClusterEntry", corpus: (History.entries + History.shareEntries).map { $0.encoded() }
    ) { bytes in
        guard let entry = try? ClusterEntry.decode(bytes) else { return nil }
        guard (try? ClusterEntry.decode(entry.encoded())) == entry else {
            return "an entry changed on its way: \(entry)"
        }
        for state in History.states {
            var next = state
            let applied = next.apply(entry, at: state.appliedIndex + 1)
            if let breach = next.map?.firstViolation() { return "\(breach), after \(entry)" }
            var follower = MapFollower()
            if let map = state.map { _ = follower.applyUpdate(.snapshot(map)) }
            if let update = applied.update { _ = follower.applyUpdate(update) }
            if follower.map != next.map { return "a follower differs after \(entry)" }
        }
        return nil
    }

    /// Checks that a decoded snapshot round-trips, that the planner can run on it, and that applying the
    /// sample entries keeps it valid.
    package static let clusterState = FuzzTarget("ClusterState", corpus: History.states.map { $0.encoded() })
    {
        bytes in
        guard let state = try? ClusterState.decode(bytes) else { return nil }
        guard (try? ClusterState.decode(state.encoded())) == state else {
            return "a snapshot changed on its way"
        }
        if let map = state.map { _ = Planner().plan(map) }
        for entry in History.entries {
            var next = state
            _ = next.apply(entry, at: state.appliedIndex + 1)
            if let breach = next.map?.firstViolation() { return "\(breach), after \(entry)" }
        }
        return nil
    }

    /// Checks that decoded handovers are unchanged after encoding and decoding again.
    package static let handovers = FuzzTarget(
        "Handovers",
        corpus: [
            Handover.encode([
                Handover(
                    partition: PartitionID(3), epoch: Epoch(rawValue: 300), revision: Revision(rawValue: 7),
                    successor: History.instance)
            ])
        ]
    ) { bytes in
        guard let handovers = try? Handover.decode(bytes) else { return nil }
        return (try? Handover.decode(Handover.encode(handovers))) == handovers
            ? nil : "handovers changed on their way: \(handovers)"
    }

    /// Checks that a decoded map update round-trips, and never lowers a follower's map version.
    package static let mapUpdate = FuzzTarget("MapUpdate", corpus: History.updates.map { $0.encoded() }) {
        bytes in
        if let saved = SavedMap(decoding: bytes),
            SavedMap(decoding: SavedMap.encode(saved.map))?.map != saved.map
        {
            return "a saved map changed on its way"
        }
        guard let update = try? MapUpdate.decode(bytes) else { return nil }
        guard (try? MapUpdate.decode(update.encoded())) == update else {
            return "an update changed on its way"
        }
        for state in History.states {
            guard let map = state.map else { continue }
            var follower = MapFollower()
            _ = follower.applyUpdate(.snapshot(map))
            _ = follower.applyUpdate(update)
            if follower.version < map.version { return "a follower went back" }
        }
        return nil
    }

    /// A short sample history of a cluster.
    private enum History {
        static let instance = NodeIncarnation(
            node: NodeID(rawValue: 2), incarnation: Incarnation(rawValue: 1), store: StoreID(high: 1, low: 2))
        static let profile = NodeProfile(meshAddress: "a:1", clientAddress: "a:2", zone: "z")
        static let formats = FormatVersions(journal: 1, map: 1)
        static let cluster = ClusterID(high: 1, low: 1)
        static let firstInstance = NodeIncarnation(
            node: NodeID(rawValue: 1), incarnation: Incarnation(rawValue: 1), store: StoreID(high: 1, low: 1))

        static let entries: [ClusterEntry] = {
            let partition = PartitionID(1)
            func revision(_ number: UInt64) -> Revision { Revision(rawValue: number) }
            let constants = ClusterConstants(
                cluster: cluster, ring: HashRing(partitionCount: 2, seed: (1, 2))!, formats: formats)
            let commands: [[Command]] = [
                [
                    .initialize(
                        constants, ClusterSettings(replicationFactor: 2), store: firstInstance.store,
                        profile),
                    .confirm(firstInstance),
                ],
                [
                    .register(
                        Registration(
                            cluster: cluster, node: nil, store: instance.store,
                            lastIncarnation: Incarnation(rawValue: 0), profile: profile, formats: formats)),
                    .confirm(instance),
                ],
                [
                    .promote(partition, revision(0), to: firstInstance),
                    .addLearner(partition, revision(1), instance.replica),
                    .changeInSync(partition, Epoch(rawValue: 1), revision(2), .add(instance)),
                ],
                [.setTargets([.init(partition: partition, nodes: [instance.node])], MapVersion(rawValue: 3))],
                [
                    .changeVoters(.addLearner(instance.replica), revision(0)),
                    .changeSettings(ClusterSettings(replicationFactor: 3, inSyncMin: 1), revision(0)),
                    .drain(firstInstance.node, firstInstance.incarnation, true),
                ],
                [.changeInSync(partition, Epoch(rawValue: 1), revision(4), .drop(instance.replica))],
                [.nodeDown(firstInstance.node, firstInstance.incarnation, .silent)],
                [
                    .forcePromote(partition, revision(6), to: instance, acceptsDataLoss: true),
                    .removeReplica(partition, revision(7), firstInstance.replica),
                    .leave(instance.node, instance.incarnation),
                ],
            ]
            return commands.enumerated().map {
                ClusterEntry(time: Timestamp(rawValue: UInt64($0)), commands: $1)
            }
        }()

        /// The start of a cluster that is bootstrapped for several nodes.
        private static let bootstrapEntries: [ClusterEntry] = {
            let constants = ClusterConstants(
                cluster: cluster, ring: HashRing(partitionCount: 2, seed: (1, 2))!,
                formats: FormatVersions(.v5))
            let commands: [Command] = [
                .initialize(
                    constants, ClusterSettings(replicationFactor: 2), store: firstInstance.store, profile),
                .awaitNodes(count: 3, hasData: false),
            ]
            return commands.map { ClusterEntry(time: Timestamp(rawValue: 0), commands: [$0]) }
        }()

        /// The start of a cluster that is restored in two shares.
        static let shareEntries: [ClusterEntry] = {
            let constants = ClusterConstants(
                cluster: cluster, ring: HashRing(partitionCount: 2, seed: (1, 2))!,
                formats: FormatVersions(.v10))
            let joining = Registration(
                cluster: cluster, node: nil, store: StoreID(high: 9, low: 9),
                lastIncarnation: Incarnation(rawValue: 0), profile: profile, formats: constants.formats)
            let commands: [Command] = [
                .initialize(
                    constants, ClusterSettings(replicationFactor: 2), store: firstInstance.store, profile),
                .awaitShares(RestoreShare(plan: 7, number: 1, count: 2)!, nodeCount: 2), .register(joining),
                .holdShare(RestoreShare(plan: 7, number: 2, count: 2), joining.store),
            ]
            return commands.map { ClusterEntry(time: Timestamp(rawValue: 0), commands: [$0]) }
        }()

        private static func replay(
            _ entries: [ClusterEntry]
        ) -> (states: [ClusterState], updates: [MapUpdate]) {
            var states = [ClusterState()]
            var updates: [MapUpdate] = []
            for (index, entry) in entries.enumerated() {
                var state = states[index]
                if let update = state.apply(entry, at: UInt64(index) + 1).update { updates.append(update) }
                states.append(state)
            }
            return (states, updates)
        }

        static let states: [ClusterState] = [entries, bootstrapEntries, shareEntries].flatMap {
            replay($0).states
        }
        static let updates: [MapUpdate] = [entries, bootstrapEntries, shareEntries].flatMap {
            replay($0).updates
        }
    }
}
