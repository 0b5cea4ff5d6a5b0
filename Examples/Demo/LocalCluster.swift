import Foundation

/// Keeps three nodes running for experiments, until a signal ends the process.
struct LocalCluster {
    static let defaultPort: Int = 7421
    /// Long enough to watch the survivors serve the actors of a killed node.
    private static let restartSeconds: Int = 15

    private let stage: Stage
    private let services: Child
    private var deployment: Deployment
    private var screen: Screen = Screen()

    /// Starts the nodes, on consecutive client ports from `firstPort`, or on free ports if it is `nil`.
    init(firstPort: Int?, stage: Stage) async throws {
        self.stage = stage
        screen.printLine("starting three nodes and the mock services")
        services = try await stage.startServices()
        deployment = try await Deployment(.cluster, firstPort: firstPort, services: services, stage: stage)
    }

    mutating func run() async throws -> Never {
        try await deployment.formCluster()
        screen.printLine(screen.style(.green, "the cluster is ready"))
        printInstructions()
        var restartTimes: [Int: ContinuousClock.Instant] = [:]
        while true {
            try await Task.sleep(for: .milliseconds(100))
            try stage.requireRunning([services])
            for (index, node) in deployment.nodes.enumerated() where !stage.isRunning(node.pid) {
                guard let restartTime = restartTimes[index] else {
                    restartTimes[index] = .now + .seconds(Self.restartSeconds)
                    let notice = "\(node.name) has exited, and restarts in \(Self.restartSeconds) s"
                    screen.printLine(screen.style(.red, notice))
                    continue
                }
                guard ContinuousClock.now >= restartTime else { continue }
                restartTimes[index] = nil
                try await restartNode(at: index)
            }
        }
    }

    /// A node that fails to start counts as exited again, so the others keep running.
    private mutating func restartNode(at index: Int) async throws {
        do {
            let node = try await deployment.restartNode(at: index)
            screen.printLine(screen.style(.green, "restarted \(node.name) (pid \(node.pid))"))
        } catch let failure as StageFailure {
            screen.printLine(screen.style(.red, "\(failure); its log is in \(stage.directory.path)"))
        }
    }

    private mutating func printInstructions() {
        let first = deployment.nodes[0]
        let last = deployment.nodes[2]
        let order = "/actors/order/o-1"
        screen.print([""] + deployment.nodes.map { "  \($0.name)  \($0.url)  pid \($0.pid)" })
        screen.print([
            "  mock services  \(services.url)",
            "",
            "Open the inspector at \(first.url). Any node serves any actor.",
            "In another terminal, create an order, kill a node, approve the order, and see it fulfilled:",
            "",
            "  curl -X PUT \(last.url)\(order)",
            "  kill -9 \(last.pid)",
            "  curl \(first.url)\(order)/queues/approval -d '{\"body\": {\"approved\": true}}'",
            "  curl -X POST \(first.url)\(order)/await",
            "  curl \(first.url)\(order)",
            "",
            "The data and the logs are in \(stage.directory.path).",
            "Press Ctrl-C to stop the cluster and delete them.",
        ])
    }
}
