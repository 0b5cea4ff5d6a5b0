import ApusClusterCore
import ApusMesh
import FaultProxy

/// Routes the mesh traffic of a test cluster through a fault-injecting proxy. Each node connects from its own
/// address in 127.0.0.0/8, by which the proxy identifies it.
final class ClusterNetwork: Sendable {
    private let proxy: ProxyServer
    /// The proxy address that each node advertises.
    let advertisedAddresses: [String]

    static func host(_ index: Int) -> String { "127.0.0.\(11 + index)" }
    static func name(_ index: Int) -> String { "n\(index)" }

    /// Starts the proxy. `ports` contains the mesh port of each node.
    init(ports: [Int]) async throws {
        let routes = ports.indices.map { index in
            ProxyRoute(
                name: Self.name(index), listen: MeshAddress(host: "127.0.0.1", port: 0),
                target: MeshAddress(host: Self.host(index), port: UInt16(ports[index])),
                source: Self.host(index))
        }
        proxy = try ProxyServer(routes, control: nil, seed: 1, on: EventLoop(name: "test-network"))
        let addresses = try await proxy.start()
        advertisedAddresses = routes.map { "\(addresses.nodes[$0.name] ?? $0.listen)" }
    }

    /// Applies `FaultTable` commands in order.
    func sendCommand(_ commands: String...) async throws {
        for command in commands { try await proxy.execute(command) }
    }

    func tearDown() async { await proxy.close() }
}
