import ApusProtocol
import ArgumentParser

struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Create and manage a cluster.",
        discussion: """
            Start each node with --mesh. Bootstrap the cluster on one node:
              apus cluster init --node http://a:7420 --seed http://b:7420 --seed http://c:7420
            Then join each of the other nodes:
              apus cluster token --node http://a:7420 --file join.token
              apus cluster join http://a:7420 --node http://b:7420 --token-file join.token

            If the nodes require authentication, these commands need a token with the cluster scope. \
            Otherwise, a node accepts them only from its own machine, unless it was started with \
            --open.
            """,
        subcommands: [
            Show.self, Init.self, Join.self, TokenCommand.self, Nodes.self, Partitions.self, Promote.self,
            Move.self, Drain.self, Leave.self, Configure.self, Upgrade.self, Recover.self, Owner.self,
            OKToStop.self,
        ])

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the cluster's identity and health.")

        @OptionGroup var common: CommonOptions

        func run() async throws {
            try await common.show(ClusterAPI.describe.request()) { ClusterText.summaryLines($0, .automatic) }
        }
    }

    struct Nodes: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the cluster's nodes.",
            discussion: """
                STATE is the status recorded by the control plane: joining, up or down.
                It is unknown if the node that you queried cannot reach a majority of the voters.
                GOSSIP is the view of the node that you queried, and is only a hint:
                  alive        the node responds
                  suspect      it missed a probe and can still refute the suspicion
                  unreachable  it did not refute the suspicion in time
                  left         it shut down gracefully
                """)

        @OptionGroup var common: CommonOptions

        func run() async throws {
            try await common.show(ClusterAPI.nodes.request()) { ClusterText.nodes($0, now: .now, .automatic) }
        }
    }

    struct Partitions: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List partitions with their owners and replicas.",
            discussion: """
                States:
                  ok       the in-sync replicas meet the replication factor
                  atRisk   too few replicas are in sync; another failure could cause an outage
                  unowned  no node is serving the partition at the moment
                  offline  no in-sync replica is available; wait for one to return, or use
                           `apus cluster promote`
                  unknown  the node that you queried cannot reach a majority of the voters
                """)

        @OptionGroup var common: CommonOptions

        @Flag(help: "Show only partitions that are not ok.")
        var troubled = false

        @Option(help: ArgumentHelp("Show only partitions with a replica on this node.", valueName: "node"))
        var on: UInt64?

        func run() async throws {
            try await common.show(ClusterAPI.partitions.request()) {
                ClusterText.partitions($0, onlyTroubled: troubled, on: on, .automatic)
            }
        }
    }

    struct Promote: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Fail over from a lost node, or change a partition's owner.",
            discussion: """
                  apus cluster promote --down NODE
                      Declare the node down. Nodes with in-sync replicas take over its
                      partitions. If its process is still running, it stops serving and
                      must be restarted.
                  apus cluster promote PARTITION NODE
                      Make a node with an in-sync replica the owner. No data is lost.
                  apus cluster promote PARTITION NODE --accept-data-loss
                      Use this as a last resort, when none of the partition's in-sync
                      replicas will ever return.
                """)

        @OptionGroup var common: CommonOptions

        @Argument(help: "The partition number.")
        var partition: UInt32?

        @Argument(help: "The ID of the new owner.")
        var node: UInt64?

        @Option(help: ArgumentHelp("The ID of the node to declare down.", valueName: "node"))
        var down: UInt64?

        @Flag(
            help: """
                With --down, confirm that you want to declare the only voter down. The cluster cannot \
                change until it restarts.
                """)
        var onlyVoter = false

        @Flag(help: "Accept the loss of any acknowledged records that the new owner does not have.")
        var acceptDataLoss = false

        func validate() throws {
            let isWhole =
                down == nil
                ? partition != nil && node != nil : partition == nil && node == nil && !acceptDataLoss
            guard isWhole else {
                throw ValidationError("specify either PARTITION and NODE, or --down NODE")
            }
        }

        func run(on connection: NodeConnection) async throws {
            if let down {
                let request = ClusterRequest.Down(node: down, onlyVoter: onlyVoter ? true : nil)
                return try await common.send(ClusterAPI.down.request(request), to: connection)
            }
            guard let partition, let node else { return }
            let request = ClusterRequest.Promote(
                partition: partition, node: node, acceptDataLoss: acceptDataLoss ? true : nil)
            try await common.send(ClusterAPI.promote.request(request), to: connection)
        }
    }

    struct Configure: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Change the replication settings of a running cluster.",
            discussion: """
                If you change the replication factor without --in-sync-min, the minimum becomes 2 with 3 \
                or more replicas, and otherwise 1.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "The number of replicas of each partition.")
        var replicationFactor: Int?

        @Option(help: "The minimum number of in-sync replicas required to accept writes.")
        var inSyncMin: Int?

        @Option(help: "The number of voters in the control plane: 1, 3 or 5.")
        var voters: Int?

        func validate() throws {
            guard replicationFactor != nil || inSyncMin != nil || voters != nil else {
                throw ValidationError("specify --replication-factor, --in-sync-min or --voters")
            }
        }

        func run() async throws {
            let request = ClusterRequest.Settings(
                replicationFactor: replicationFactor, inSyncMin: inSyncMin, voters: voters)
            try await common.perform { try await common.send(ClusterAPI.settings.request(request), to: $0) }
        }
    }

    struct Move: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Assign a partition's replicas to specific nodes.",
            discussion: """
                The new replicas are created one at a time, then the old replicas are removed. The \
                partition stays available, except for a brief pause if its owner changes.
                """)

        @OptionGroup var common: CommonOptions

        @Argument(help: "The partition number.")
        var partition: UInt32

        @Argument(help: "One node ID per replica, with the intended owner first.")
        var nodes: [UInt64]

        func validate() throws {
            guard Set(nodes).count == nodes.count else {
                throw ValidationError(
                    "a node can hold only one replica of a partition; specify different nodes")
            }
        }

        func run(on connection: NodeConnection) async throws {
            let request = ClusterRequest.Move(partition: partition, nodes: nodes)
            try await common.send(ClusterAPI.move.request(request), to: connection)
        }
    }
}
