import ApusProtocol
import ArgumentParser
import NIOHTTP1

extension ClusterCommand {
    struct OKToStop: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "ok-to-stop", abstract: "Check that the cluster stays available without this node.",
            discussion: """
                Exits with 75 unless the other nodes have a majority of the voters, and enough in-sync \
                replicas of this node's partitions. Nodes that are stopping do not count.

                Exits with 0 if waiting cannot help: on a single node, on a node that has not joined, and \
                if the settings allow no spare voter or replica.
                """)

        @OptionGroup var common: CommonOptions

        func run(on connection: NodeConnection) async throws {
            let reason: String? = try await reasonNotToStop(connection)
            if common.json {
                Console.print(json: Payload.object(["okToStop": reason == nil, "reason": reason]).bytes)
            }
            guard let reason else { return }
            Console.printError("apus: this node cannot stop yet: \(reason)")
            throw ExitCode(75)
        }

        private func reasonNotToStop(_ connection: NodeConnection) async throws -> String? {
            let cluster: ClusterDocument = try await connection.fetch(ClusterAPI.describe.request())
            guard cluster.member else { return nil }
            let nodes: [NodesDocument.Node] = try await connection.fetchNodes()
            var others: Set<UInt64> = []
            for node in nodes where node.state == "up" && node.node != cluster.node {
                if await !isStopping(node, connection) { others.insert(node.node) }
            }
            let partitions: PartitionsDocument = try await connection.fetch(ClusterAPI.partitions.request())
            return ClusterText.reasonNotToStop(cluster, partitions, others: others)
        }

        /// The partition map lists a stopping node as up, but its health check returns an error. A failed
        /// connection proves nothing, because the address or its certificate may be meant for other clients.
        private func isStopping(_ node: NodesDocument.Node, _ connection: NodeConnection) async -> Bool {
            guard let location = NodeLocation(argument: node.clientAddress) else { return false }
            let peer = NodeConnection(location, like: connection)
            do {
                _ = try await peer.send(NodeAPI.health.request(), within: .seconds(2))
            } catch {
                if case .refused = error { return true }
            }
            return false
        }
    }
}

extension ClusterText {
    /// Returns the reason why the cluster needs the node that returned `cluster`, or nil.
    /// `others` contains the other nodes that are running.
    package static func reasonNotToStop(
        _ cluster: ClusterDocument, _ partitions: PartitionsDocument, others: Set<UInt64>
    ) -> String? {
        guard cluster.isOutdated != true, let node = cluster.node, let voters = cluster.voters,
            let factor = cluster.replicationFactor
        else { return unknownState }
        // Waiting is pointless if the settings allow no second voter or no spare replica.
        if voters.contains(node), cluster.voterTarget != 1,
            voters.count(where: others.contains) <= voters.count / 2
        {
            return "the other nodes do not have a majority of the voters"
        }
        let needed: Int = min(cluster.inSyncMin ?? 1, factor - 1)
        let count: Int = partitions.partitions.count { partition in
            let staying: Set<UInt64> = others.subtracting(partition.bypassed ?? [])
            return partition.inSync.contains(node) && partition.inSync.count(where: staying.contains) < needed
        }
        return count == 0 ? nil : "too few other replicas are in sync for \(count) of its partitions"
    }
}
