import ApusClusterCore
import ApusOutsideWorldServer
import ApusServer
import Foundation
import Logging

/// The servers of the demo. They are subcommands, so that `make run` links only one program.
enum ServerRole {
    case node(port: Int, directory: String)
    case member(port: Int, directory: String, meshPort: UInt16)
    case services(port: Int)

    /// The environment variable with the process ID of the demo that started this server.
    static let parentVariable: String = "DEMO_PARENT"

    /// Runs the server until the process is killed.
    func serve() async throws {
        let logger = Logger(label: "apus")
        switch self {
        case .services(let port):
            let server = try await OutsideWorldServer.start(port: port)
            await Self.announceAndWait("services", port: server.port)
            try await server.stop()
        case .node(let port, let directory):
            let node = try await Node.start(
                DemoRegistry(), configuration: NodeConfiguration(dataDirectory: directory, port: port),
                logger: logger, onFailure: { Self.exit(after: $0) })
            await Self.announceAndWait("node", port: node.port)
            try await node.stop()
        case .member(let port, let directory, let meshPort):
            let cluster = ClusterConfiguration(mesh: MeshAddress(host: "127.0.0.1", port: meshPort))
            let configuration = NodeConfiguration(dataDirectory: directory, port: port, cluster: cluster)
            let node = try await MemberNode.start(
                DemoRegistry(), configuration: configuration, cluster: cluster, logger: logger,
                announce: { logger.notice("\($0)") }, onFailure: { Self.exit(after: $0) })
            await Self.announceAndWait("member", port: node.port)
            await node.stop()
        }
    }

    private static func exit(after error: some Error) {
        FileHandle.standardError.write(Data("demo: stopping after a fatal error: \(error)\n".utf8))
        _exit(74)
    }

    private static func announceAndWait(_ name: String, port: Int) async {
        // Unbuffered, because `Stage` waits for this line.
        FileHandle.standardOutput.write(Data("\(name) listening on 127.0.0.1:\(port)\n".utf8))
        let parent = ProcessInfo.processInfo.environment[parentVariable].flatMap { pid_t($0) }
        while !Task.isCancelled {
            // A demo that receives SIGKILL cannot stop its servers.
            if let parent, getppid() != parent { _exit(1) }
            try? await Task.sleep(for: .seconds(1))
        }
    }
}
