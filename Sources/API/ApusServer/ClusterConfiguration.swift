import ApusCluster
import ApusClusterCore
import ApusMesh

/// The settings of a cluster member.
package struct ClusterConfiguration: Sendable {
    /// The IP address and port on which the mesh listens.
    package var mesh: MeshAddress
    /// The mesh address that other nodes connect to, if it differs from `mesh`.
    package var advertisedMesh: MeshAddress?
    /// The client port's address as clients and other nodes see it, if it differs from the bound address.
    package var advertisedClientAddress: MeshAddress?
    /// Whether the advertised client address uses TLS. If nil, it uses TLS only if the node has no plain-text
    /// port.
    package var advertisesTLS: Bool?
    /// A PEM file with the certificate authorities to trust when joining through an `https` address.
    package var caFile: String?
    /// The failure domain. Replicas of a partition are placed in different zones.
    package var zone: String
    /// The node's share of the partitions relative to other nodes. A node with weight 0 holds no partitions.
    package var weight: Int = 1
    /// Overrides how much journal is retained for offline nodes. A node that falls further behind receives
    /// full snapshots.
    package var journalBytesMax: Int?
    package var overrides: MemberConfiguration.Overrides = .init()
    /// The settings for joining a cluster automatically when the data directory is empty. If nil, the node
    /// waits for an operator.
    package var join: UnattendedJoin?

    package init(
        mesh: MeshAddress, advertisedMesh: MeshAddress? = nil, advertisedClients: MeshAddress? = nil,
        zone: String = "", journalBytesMax: Int? = nil
    ) {
        self.mesh = mesh
        self.advertisedMesh = advertisedMesh
        self.advertisedClientAddress = advertisedClients
        self.zone = zone
        self.journalBytesMax = journalBytesMax
    }

    /// An error message if other nodes cannot connect to these addresses, or nil if they are valid.
    package var validationError: String? {
        let address = advertisedMesh ?? mesh
        if address.isUnspecified {
            return """
                other nodes cannot connect to \(address.host); set this node's address with \
                --advertise HOST:PORT
                """
        }
        guard mesh.port != 0, address.port != 0 else {
            return "the mesh needs a fixed port, not 0; set it with --mesh HOST:PORT"
        }
        guard advertisedClientAddress?.isUnspecified != true else {
            return """
                clients cannot connect to \(advertisedClientAddress?.host ?? ""); set this node's address \
                with --advertise-clients HOST:PORT
                """
        }
        return nil
    }

    /// Returns the profile that this node advertises to the cluster.
    /// - Parameter clients: The bound address of the client port.
    /// - Parameter isSecure: Whether that port uses TLS.
    package func profile(clients: MeshAddress, isSecure: Bool = false) -> NodeProfile {
        let address = advertisedMesh ?? mesh
        var reachable = advertisedClientAddress ?? clients
        if reachable.isUnspecified { reachable.host = address.host }
        let scheme = advertisesTLS ?? isSecure ? "https://" : ""
        return NodeProfile(
            meshAddress: address.description, clientAddress: scheme + reachable.description, zone: zone,
            weight: weight)
    }
}

extension MeshAddress {
    /// Whether this is a wildcard address, which can be bound but not connected to.
    fileprivate var isUnspecified: Bool { ["0.0.0.0", "::", "*"].contains(host) }
}
