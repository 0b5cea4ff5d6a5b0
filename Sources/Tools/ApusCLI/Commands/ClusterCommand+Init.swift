import ApusProtocol
import ApusTransport
import ArgumentParser
import Foundation

extension ClusterCommand {
    struct Init: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Bootstrap a cluster. Run this once, on one node.",
            discussion: """
                Pass the client address of every intended member with --seed. The command contacts \
                each seed first and fails if any is unreachable, already belongs to a cluster, or has \
                data that the new cluster would lack. Two clusters can never be merged.

                The cluster serves requests once all intended members have joined, so that even its \
                first write is replicated.

                The number of partitions cannot be changed later. Choose at least 16 for each node of \
                your largest planned cluster. Apus has been run with up to 12 nodes, and its control plane \
                has been simulated with 100 nodes and 256 partitions.

                The node's data directory can be empty, contain a restored backup, or belong to a single \
                node that you have restarted with --mesh. The cluster takes over that data, its access \
                tokens and its number of partitions. After an interruption, repeat the command with --once.

                On a restored directory, the defaults are the settings of the original cluster. If the \
                node has a share of a restore plan, the cluster serves requests only when nodes with all \
                other shares of that plan have joined.
                """)

        /// An adoption takes as long as copying the node's data.
        private static let adoptionTimeout: Duration = .seconds(24 * 3_600)

        @OptionGroup var common: CommonOptions

        @Option(
            help: ArgumentHelp(
                "The client address of an intended member. Repeat for each node.", valueName: "url"))
        var seed: [NodeLocation] = []

        @Option(help: "The number of nodes to wait for, including this one (default: 1 plus the seeds).")
        var nodes: Int?

        @Option(help: "The number of partitions, a power of two (default: 256).")
        var partitions: Int?

        @Option(
            help: "The number of replicas of each partition (default: 3). Required for fewer than 3 nodes.")
        var replicationFactor: Int?

        @Option(
            help:
                "The in-sync replicas required to accept writes (default: 2 with 3 or more replicas, else 1)."
        )
        var inSyncMin: Int?

        @Option(help: "The number of voters in the control plane: 1, 3 or 5 (default: 3).")
        var voters: Int?

        @Option(
            help: ArgumentHelp(
                "Wait this many seconds, or a time such as 5m, for nodes that are not reachable yet.",
                valueName: "duration"), transform: { try Quantity.countOrDuration($0) })
        var wait: Int = 0

        @Flag(help: "Succeed if the node is already a member. Use this in scripts that run at every start.")
        var once = false

        func run(on node: NodeConnection) async throws {
            let own = try await Self.fetchCluster(node, within: wait)
            if own.member, once {
                Console.printError("apus: the node is already a cluster member; nothing was changed")
                return try await showCluster(on: node)
            }
            var seeds: [(NodeLocation, ClusterDocument)] = []
            for location in seed
            where location != common.node && !seeds.contains(where: { $0.0 == location }) {
                let other = NodeConnection(location, like: node)
                let found: ClusterDocument = try await Self.fetchCluster(other, within: wait)
                let known: [String] = ([own] + seeds.map(\.1)).compactMap(\.instance)
                if let instance = found.instance, known.contains(instance) { continue }
                seeds.append((location, found))
            }
            if let rejectionReason = ClusterText.rejectionReason(for: own, at: common.node, seeds: seeds) {
                throw OperatorFailure.refused(ActorError(.clusterCommandRefused, rejectionReason))
            }
            let settings = ClusterRequest.Initialize {
                $0.nodes = nodes ?? (seeds.isEmpty ? nil : 1 + seeds.count)
                $0.partitions = partitions
                $0.voters = voters
                $0.replicationFactor = replicationFactor
                $0.inSyncMin = inSyncMin
            }
            let isAdoption: Bool = own.awaitsAdoption == true
            if isAdoption { Console.printError("copying the single node's data into the new cluster") }
            let timeout: Duration = isAdoption ? Self.adoptionTimeout : NodeConnection.responseTimeout
            do throws(OperatorFailure) {
                _ = try await node.send(ClusterAPI.initialize.request(settings), within: timeout)
            } catch {
                throw error.naming(node.location)
            }
            try await showCluster(on: node)
        }

        private func showCluster(on node: NodeConnection) async throws {
            let body: [UInt8] = try await node.send(ClusterAPI.describe.request())
            try common.printResponse(body, from: node) { ClusterText.summaryLines($0, .automatic) }
            let cluster: ClusterDocument = try node.decode(from: body)
            if let warning = cluster.warning(aboutRequestedPartitions: partitions) {
                Console.printError("warning: \(warning)")
            }
        }

        /// Fetches a node's cluster description, retrying while the node is unreachable.
        private static func fetchCluster(
            _ node: NodeConnection, within seconds: Int
        ) async throws(OperatorFailure) -> ClusterDocument {
            var left = seconds
            while true {
                do throws(OperatorFailure) {
                    return try await node.fetch(ClusterAPI.describe.request())
                } catch {
                    guard case .unreachable = error, left > 0 else { throw error.naming(node.location) }
                    left -= 1
                    try? await Task.sleep(for: .seconds(1))
                }
            }
        }
    }

    struct Join: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Add a node to an existing cluster.",
            discussion: """
                Specify the joining node (--node) and the seed by their client addresses. The seed \
                must be the node that issued the join token. You can safely repeat a join that \
                timed out.
                """)

        @OptionGroup var common: CommonOptions

        @Argument(help: ArgumentHelp("The client address of the member to join through.", valueName: "url"))
        var seed: NodeLocation

        @Option(
            help: ArgumentHelp(
                "A file that contains the token from `apus cluster token`, or - for standard input.",
                valueName: "file"), completion: .file())
        var tokenFile: String

        func run(on node: NodeConnection) async throws {
            let text = tokenFile == "-" ? readLine() : NodeConnection.token(inFile: tokenFile)
            guard let text else { throw ValidationError("cannot read \(tokenFile)") }
            let token = SecretText.trimmed(text)
            let request = ClusterRequest.Join(seed: seed.address.description, token: token)
            let bytes: [UInt8]
            do throws(OperatorFailure) {
                bytes = try await node.send(ClusterAPI.join.request(request))
            } catch {
                throw error.naming(node.location)
            }
            try common.printResponse(bytes, from: node) { ClusterText.summaryLines($0, .automatic) }
        }
    }
}

extension OperatorFailure {
    /// Adds the node to its error response, for a command that involves several nodes.
    fileprivate func naming(_ node: NodeLocation) -> OperatorFailure {
        guard case .refused = self else { return self }
        return .ended("the node at \(node) returned an error: \(self)")
    }
}
