import ApusClusterCore
import ApusServer
import Testing

@Suite("Cluster configuration") struct ClusterConfigurationTests {
    private static func address(_ text: String) throws -> MeshAddress { try #require(MeshAddress(text)) }

    @Test("A node advertises connectable addresses")
    func advertisesConnectableAddresses() throws {
        var cluster = ClusterConfiguration(mesh: try Self.address("10.0.0.1:7430"), zone: "a")
        #expect(cluster.validationError == nil)
        let clients = try Self.address("0.0.0.0:7420")
        #expect(
            cluster.profile(clients: clients)
                == NodeProfile(meshAddress: "10.0.0.1:7430", clientAddress: "10.0.0.1:7420", zone: "a"))
        cluster.mesh = try Self.address("[::]:7430")
        cluster.advertisedMesh = try Self.address("n1:9430")
        #expect(cluster.profile(clients: clients).clientAddress == "n1:7420")
        cluster.advertisedClientAddress = try Self.address("front:80")
        #expect(cluster.validationError == nil)
        #expect(cluster.profile(clients: clients).meshAddress == "n1:9430")
        #expect(cluster.profile(clients: clients).clientAddress == "front:80")
    }

    @Test(
        "Wildcard addresses and port 0 are rejected with an explanation",
        arguments: [
            ("0.0.0.0:7430", nil, nil, "--advertise"), ("[::]:7430", nil, nil, "--advertise"),
            ("10.0.0.1:0", nil, nil, "a fixed port"), ("10.0.0.1:1", "n1:0", nil, "a fixed port"),
            ("10.0.0.1:1", "0.0.0.0:1", nil, "--advertise"),
            ("10.0.0.1:1", nil, "0.0.0.0:1", "--advertise-clients"),
        ])
    func wildcardAddressesAreRejected(
        _ mesh: String, _ advertised: String?, _ clients: String?, _ part: String
    ) throws {
        let cluster = ClusterConfiguration(
            mesh: try Self.address(mesh), advertisedMesh: try advertised.map(Self.address),
            advertisedClients: try clients.map(Self.address))
        #expect(cluster.validationError?.contains(part) == true)
    }
}
