import ApusBase
import ApusClusterCore
import ApusProtocol

/// The operator commands that read or change the partition map.
struct MapCommands: Sendable {
    /// The maximum number of attempts when a command is rejected because the map changed concurrently.
    static let attemptsMax = 5

    let control: any ControlPlane
    /// The node that handles the request.
    let localNode: NodeID

    private func map() async throws(ActorError) -> ClusterMap {
        guard let map = await control.currentMap() else { throw .noMap }
        return map
    }

    func nodes() async throws(ActorError) -> NodesDocument {
        var document = NodesDocument(try await map(), me: localNode, views: await control.views())
        if await control.timeWithoutMajority() != nil {
            for index in document.nodes.indices { document.nodes[index].state = "unknown" }
        }
        return document
    }

    func partitions() async throws(ActorError) -> PartitionsDocument {
        let map: ClusterMap = try await map()
        var document = PartitionsDocument(
            map, reports: await control.formatUpgrade()?.reports(in: map) ?? [:])
        if await control.timeWithoutMajority() != nil {
            for index in document.partitions.indices { document.partitions[index].state = "unknown" }
        }
        return document
    }

    /// Declares a node down at the operator's request. The controller then reassigns its partitions.
    func declareDown(_ request: ClusterRequest.Down) async throws(ActorError) -> DoneDocument {
        let id = NodeID(rawValue: request.node)
        return try await proposeChange { (map) throws(ActorError) in
            guard let node = map[id] else { throw Self.notFoundError(id) }
            guard node.liveness != .down else {
                return .done("node \(id.rawValue) is already declared down")
            }
            guard map.voters.voters != [node.replica] || request.onlyVoter == true else {
                throw .commandRejected(
                    """
                    node \(id.rawValue) is the only voter and is still responding; if you declare it \
                    down, the cluster cannot change until it restarts; pass --only-voter to confirm
                    """)
            }
            let offline = map.partitions.count { partition in
                partition.inSync.contains(node.replica)
                    && !partition.inSync.contains { $0 != node.replica && map.isLive($0) }
            }
            let consequence =
                offline == 0
                ? "other nodes will take over its partitions"
                : """
                \(offline) partitions have no other live in-sync replica and are unavailable \
                until one returns or you run `apus cluster promote PARTITION NODE \
                --accept-data-loss`
                """
            return .propose(
                .nodeDown(id, node.incarnation, .operator),
                "node \(id.rawValue) is declared down: \(consequence)")
        }
    }

    /// Makes a node the owner of a partition. The node needs an in-sync replica unless the operator accepts
    /// data loss.
    func promote(_ request: ClusterRequest.Promote) async throws(ActorError) -> DoneDocument {
        let (id, target) = (PartitionID(rawValue: request.partition), NodeID(rawValue: request.node))
        let done: DoneDocument = try await changeOwner(of: id, to: target, request)
        do {
            // The controller hands each partition to its first target, which would undo the promotion.
            return try await proposeChange { (map) throws(ActorError) in
                guard let targets = map[id]?.targets, let first = targets.first, first != target else {
                    return .done(done.message)
                }
                let nodes: [NodeID] = [target] + targets.filter { $0 != target }.prefix(targets.count - 1)
                return .propose(
                    .setTargets([TargetAssignment(partition: id, nodes: nodes)], map.version), done.message)
            }
        } catch {
            return DoneDocument(
                message: "\(done.message); rebalancing may undo this unless you repeat the command")
        }
    }

    private func changeOwner(
        of id: PartitionID, to target: NodeID, _ request: ClusterRequest.Promote
    ) async throws(ActorError) -> DoneDocument {
        try await proposeChange { (map) throws(ActorError) in
            guard let partition = map[id] else { throw Self.notFoundError(id, in: map) }
            guard let node = map[target] else { throw Self.notFoundError(target) }
            if partition.owner == node.instance {
                return .done("node \(target.rawValue) already owns partition \(id.rawValue)")
            }
            let sentence = "node \(target.rawValue) now owns partition \(id.rawValue)"
            if partition.inSync.contains(node.replica), let command = map.promotion(of: id, to: node.instance)
            {
                return .propose(command, sentence)
            }
            guard request.acceptDataLoss == true else {
                let members = partition.inSync.map { "\($0.node.rawValue)" }.joined(separator: ", ")
                throw .commandRejected(
                    """
                    node \(target.rawValue) has no in-sync replica of partition \(id.rawValue) and may be \
                    missing acknowledged records; choose one of \(members), or, if none of them will ever \
                    return, repeat the command with --accept-data-loss
                    """)
            }
            return .propose(
                .forcePromote(id, partition.revision, to: node.instance, acceptsDataLoss: true),
                "\(sentence); any acknowledged records that it was missing are lost, including deletions"
                    + (partition.includes(target)
                        ? "" : "; it was not a replica, so the partition may now be empty"))
        }
    }

    /// Sets the target nodes of a partition. The controller then moves its replicas.
    func move(_ request: ClusterRequest.Move) async throws(ActorError) -> DoneDocument {
        let id = PartitionID(rawValue: request.partition)
        let targets = request.nodes.map { NodeID(rawValue: $0) }
        return try await proposeChange { (map) throws(ActorError) in
            guard let partition = map[id] else { throw Self.notFoundError(id, in: map) }
            guard targets.count == Set(targets).count, targets.count == map.settings.replicationFactor else {
                throw .invalidCommand(
                    """
                    specify \(map.settings.replicationFactor) different nodes (the replication factor), \
                    with the intended owner first
                    """)
            }
            for target in targets {
                guard let node = map[target] else { throw Self.notFoundError(target) }
                guard node.isUp, !node.isDraining else {
                    throw .commandRejected(
                        """
                        node \(target.rawValue) is \(node.isUp ? "draining" : "not up"); choose another \
                        node from `apus cluster nodes`
                        """)
                }
                guard !map.isEvacuated(target) else {
                    throw .commandRejected(
                        "node \(target.rawValue) is slow; choose another node from `apus cluster nodes`")
                }
                guard node.profile.weight > 0 || partition.inSync.contains(node.replica) else {
                    throw .commandRejected(
                        """
                        node \(target.rawValue) has weight 0 and cannot hold partitions; choose another \
                        node
                        """)
                }
            }
            let names = targets.map { "\($0.rawValue)" }.joined(separator: ", ")
            if partition.targets == targets {
                return .done("the replicas of partition \(id.rawValue) are already assigned to \(names)")
            }
            return .propose(
                .setTargets([TargetAssignment(partition: id, nodes: targets)], map.version),
                """
                the replicas of partition \(id.rawValue) are moving to \(names); see `apus cluster \
                partitions`
                """)
        }
    }

    // MARK: Proposing

    enum Step {
        case propose(Command, String)
        case done(String)
    }

    /// Builds a command from the latest map and proposes it. Retries if the map changed in the meantime.
    func proposeChange(
        _ make: (ClusterMap) throws(ActorError) -> Step
    ) async throws(ActorError) -> DoneDocument {
        for attempt in 1... {
            let command: Command
            let sentence: String
            switch try make(try await map()) {
            case .done(let sentence):
                // The local map shows that no change is needed. Report success only if this node can reach a
                // majority of the voters, because the map may otherwise be outdated.
                guard await control.timeWithoutMajority() == nil else { throw .unknownOutcome }
                return DoneDocument(message: sentence)
            case .propose(let made, let text): (command, sentence) = (made, text)
            }
            // Wait for a leader by retrying an empty proposal, then send the command once. Retrying the
            // command could report a rejection even though an earlier attempt succeeded.
            _ = try await control.proposeWithRetries([])
            let outcome: Outcome?
            do { outcome = try await control.propose([command]).first } catch { throw .unknownOutcome }
            switch outcome {
            case .accepted, .registered: return DoneDocument(message: sentence)
            case .refused(.staleVersion), .refused(.staleRevision), .refused(.staleEpoch):
                guard attempt < Self.attemptsMax else {
                    throw .commandRejected("\(CommandRejection.staleVersion(MapVersion(rawValue: 0)))")
                }
            case .refused(let refusal): throw .commandRejected("\(refusal)")
            case nil: throw .unknownOutcome
            }
        }
        throw .unknownOutcome
    }

    static func notFoundError(_ node: NodeID) -> ActorError {
        ActorError(
            .unknownNode, "the cluster has no node \(node.rawValue); see `apus cluster nodes`")
    }

    private static func notFoundError(_ partition: PartitionID, in map: ClusterMap) -> ActorError {
        ActorError(
            .unknownPartition,
            """
            partition \(partition.rawValue) does not exist; partitions are numbered 0 to \
            \(map.partitions.count - 1)
            """)
    }
}
