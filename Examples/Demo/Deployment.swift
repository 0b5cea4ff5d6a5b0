import ApusProtocol
import Foundation

/// The node processes of the demo: a single node, or the members of a cluster.
struct Deployment {
    enum Layout {
        case singleNode, cluster

        var nodeCount: Int { self == .cluster ? 3 : 1 }
    }

    static let partitionCount: Int = 16
    /// The length of a day for the examples that sleep.
    private static let daySeconds: String = "0.6"

    let layout: Layout
    /// The latest process of each node.
    private(set) var nodes: [Child] = []
    private let stage: Stage
    private let environment: [String: String]
    /// The command-line arguments of each node.
    private var arguments: [[String]] = []
    private var reservations: [PortReservation] = []

    /// Starts the nodes, on consecutive client ports from `firstPort`, or on free ports if it is `nil`.
    init(_ layout: Layout, firstPort: Int? = nil, services: Child, stage: Stage) async throws {
        self.layout = layout
        self.stage = stage
        environment = ["APUS_OUTSIDE_URL": services.url, "APUS_EXAMPLE_DAY_SECONDS": Self.daySeconds]
        for index in 0..<layout.nodeCount {
            let port = try reservePort(firstPort.map { $0 + index } ?? 0)
            let directory = stage.directory.appendingPathComponent("data-\(index + 1)")
            var nodeArguments = ["\(port)", directory.path]
            if layout == .cluster { nodeArguments.append("\(try reservePort())") }
            arguments.append(nodeArguments)
            nodes.append(try await startNode(at: index))
        }
    }

    /// Starts a node again with its ports and its data, and returns the new process.
    mutating func restartNode(at index: Int) async throws -> Child {
        nodes[index] = try await startNode(at: index)
        return nodes[index]
    }

    /// Bootstraps a cluster on the first node and joins the others. Returns when every node reports that the
    /// cluster would survive the loss of a node.
    func formCluster() async throws {
        let seed = Observer(nodes[0])
        var settings = ClusterRequest.Initialize()
        settings.nodes = nodes.count
        settings.partitions = Self.partitionCount
        _ = try await seed.perform(ClusterAPI.initialize.request(settings))
        for node in nodes.dropFirst() {
            let created = try await seed.perform(ClusterAPI.createToken.request(ClusterRequest.CreateToken()))
            guard let token = created.token else {
                throw StageFailure(description: "\(nodes[0].name) returned no join token")
            }
            let request = ClusterRequest.Join(seed: nodes[0].url, token: token)
            _ = try await Observer(node).perform(ClusterAPI.join.request(request))
        }
        try await waitForReplicas()
    }

    /// Waits until every node reports that the cluster would survive the loss of a node.
    func waitForReplicas() async throws {
        for node in nodes {
            var watchdog = Watchdog()
            while true {
                try stage.requireRunning(nodes)
                let cluster = try await Observer(node).perform(ClusterAPI.describe.request())
                if cluster.survivesNodeLoss == true { break }
                try await watchdog.pause(waitingFor: "\(node.name) to report a fully replicated cluster")
            }
        }
    }

    private func startNode(at index: Int) async throws -> Child {
        switch layout {
        case .singleNode: try await stage.start("the node", ["node"] + arguments[index], environment)
        case .cluster: try await stage.start("node \(index + 1)", ["member"] + arguments[index], environment)
        }
    }

    private mutating func reservePort(_ port: Int = 0) throws -> Int {
        let reservation = try PortReservation(port)
        reservations.append(reservation)
        return reservation.port
    }
}
