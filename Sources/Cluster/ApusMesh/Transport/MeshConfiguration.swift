import ApusBase
import ApusClusterCore

/// The configuration of a `MeshTransport`.
package struct MeshConfiguration: Sendable {
    package enum Security: Sendable {
        /// Mutual TLS 1.3 with certificates of the cluster's authority.
        case mutualTLS(NodeCredentials)
        /// No encryption or authentication. Use it only for tests and benchmarks on one machine.
        case plainTCP
    }

    package var identity: NodeIdentity
    package var security: Security
    package var catalog: FrameCatalog
    package var settings = MeshSettings()
    /// The numeric source address of outgoing connections, or nil to let the system choose.
    package var sourceAddress: String?
    /// The seed for the reconnection jitter. It should differ between nodes.
    package var seed: UInt64

    package init(_ identity: NodeIdentity, security: Security, catalog: FrameCatalog, seed: UInt64) {
        self.identity = identity
        self.security = security
        self.catalog = catalog
        self.seed = seed
    }
}

/// An error in starting or configuring a `MeshTransport`.
package enum MeshTransportError: Error, Hashable, Sendable, CustomStringConvertible {
    case credentials(CertificateError)
    /// The certificate's node or cluster does not match the configuration.
    case otherIdentity(CertificateIdentity)
    case listen(MeshAddress, reason: String)
    /// The source address is not numeric.
    case dialFrom(String)
    case closed

    package var description: String {
        switch self {
        case .credentials(let error): "\(error)"
        case .otherIdentity(let identity):
            """
            the certificate was issued to another node (node \(identity.node.rawValue) of cluster \
            \(identity.cluster)); every node needs its own certificate
            """
        case .listen(let address, let reason):
            "cannot listen on \(address) (\(reason)); choose a free port and an address of this machine"
        case .dialFrom(let host):
            "cannot connect from \"\(host)\"; expected an IP address of this machine"
        case .closed: "the mesh of this node is closed"
        }
    }
}
