/// The command line of the demo.
enum Command {
    /// Kills a node under load, and verifies that nothing was lost.
    case show(Deployment.Layout)
    /// Runs a cluster until Ctrl-C. Without a first port, it uses free ports.
    case cluster(firstPort: Int?)
    case serve(ServerRole)
    case help

    static let usage: String = """
        usage:
          demo                                       Kill one of three nodes under load, and check the results
          demo single                                Kill and restart a single node instead
          demo cluster [PORT]                        Run three nodes until Ctrl-C (default: from port 7421)
          demo node [PORT [DATA_DIRECTORY]]          Run a single node (default: 7420 and ./apus-data)
          demo member PORT DATA_DIRECTORY MESH_PORT  Run one node of a cluster
          demo services [PORT]                       Run the mock services (default: 7500)

        Set PORT to 0 to use free ports.
        """

    init(_ arguments: [String]) throws {
        let values = Array(arguments.dropFirst())
        switch (arguments.first, values.count) {
        case _ where arguments.contains("--help") || arguments.contains("-h"):
            self = .help
        case (nil, _):
            self = .show(.cluster)
        case ("single", 0):
            self = .show(.singleNode)
        case ("cluster", 0...1):
            let highest = Int(UInt16.max) - Deployment.Layout.cluster.nodeCount + 1
            let port = try Self.port(values.first ?? "\(LocalCluster.defaultPort)", in: 0...highest)
            self = .cluster(firstPort: port == 0 ? nil : port)
        case ("node", 0...2):
            let directory = values.dropFirst().first ?? "./apus-data"
            self = .serve(.node(port: try Self.port(values.first ?? "7420"), directory: directory))
        case ("member", 3):
            let meshPort = UInt16(try Self.port(values[2], in: 1...Int(UInt16.max)))
            self = .serve(.member(port: try Self.port(values[0]), directory: values[1], meshPort: meshPort))
        case ("services", 0...1):
            self = .serve(.services(port: try Self.port(values.first ?? "7500")))
        default:
            let command = arguments.joined(separator: " ")
            throw StageFailure(description: "\"\(command)\" is not a valid command\n\(Self.usage)")
        }
    }

    private static func port(_ text: String, in range: ClosedRange<Int> = 0...Int(UInt16.max)) throws -> Int {
        if let port = Int(text), range.contains(port) { return port }
        throw StageFailure(
            description: "\"\(text)\" is not a port from \(range.lowerBound) to \(range.upperBound)\n\(usage)"
        )
    }
}
