import ApusBase
import ApusClusterCore
import ApusStorage

/// An error in bootstrapping, joining or reading the stored membership. Each description includes a remedy.
package enum MembershipError: Error, Sendable, CustomStringConvertible {
    /// The node is already a member.
    case member(of: ClusterID, node: NodeID)
    /// The directory contains data but no membership.
    case inUse(directory: String, what: String)
    /// A single node's directory could not be adopted, and still belongs to that node.
    case adoptionFailed(directory: String, reason: String)
    /// Another bootstrap or join is in progress.
    case busy
    /// An argument or setting is invalid.
    case invalid(String)
    /// A file is corrupt.
    case damaged(path: String, detail: String)
    /// The certificate in the data directory belongs to another node.
    case otherCertificate(path: String, issuedTo: CertificateIdentity, directoryOf: CertificateIdentity)
    /// A newer version of this program wrote the file.
    case newerFormat(path: String, found: UInt64, newest: UInt64)
    /// The directory belongs to a cluster whose format version this release does not write.
    case olderCluster(directory: String, version: FormatVersion)
    /// The cluster that has admitted this node has a format version that this release does not write.
    case joinedOlderCluster(node: NodeID, version: FormatVersion)
    case file(operation: String, path: String, reason: String)
    /// The seed (the member contacted to join) rejected the join request. Contains the error message.
    case refused(String)
    /// The member at this address is unreachable or sent a malformed join response.
    case seed(String, reason: String)
    /// The member at this address is temporarily unable to admit nodes.
    case unavailable(String, reason: String)
    case certificate(CertificateError)
    case store(StoreError)
    case consensus(ConsensusStoreError)

    package static let rejoinAdvice: String = """
        keep this directory, start with an empty data directory and join again with `apus cluster join`, \
        then remove the old node with `apus cluster leave`
        """

    private static let upgradeAdvice: String = """
        either run release 0.11 on all members and raise the version with `apus cluster upgrade`, or stop \
        all members and run `apus cluster recover` of this release on their data directories
        """

    package var description: String {
        switch self {
        case .member(let cluster, let node):
            """
            this node is already node \(node.rawValue) of cluster \(cluster); to use it in another \
            cluster, start it with an empty data directory
            """
        case .inUse(let directory, let what):
            """
            \(directory) contains \(what); start with an empty data directory (--data); this directory \
            was not changed
            """
        case .adoptionFailed(let directory, let reason):
            "cannot adopt \(directory), whose data was not changed: \(reason)"
        case .busy:
            """
            this node is already bootstrapping or joining a cluster; wait, then check `apus cluster \
            nodes`
            """
        case .invalid(let reason): reason
        case .damaged(let path, let detail):
            """
            \(path) is damaged (\(detail)); if the disk is healthy, restore this file; otherwise \
            \(Self.rejoinAdvice)
            """
        case .otherCertificate(let path, let certificate, let own):
            """
            \(path) was issued to node \(certificate.node.rawValue) of cluster \(certificate.cluster), \
            but the directory belongs to node \(own.node.rawValue) of cluster \(own.cluster); restore the \
            original file, or \(Self.rejoinAdvice)
            """
        case .newerFormat(let path, let found, let newest):
            """
            \(path) has format \(found), but this program supports formats up to \(newest); run the newer \
            release
            """
        case .olderCluster(let directory, let version):
            """
            the cluster of \(directory) has format version \(version), but this release needs at least \
            \(FormatVersion.oldestWritable); the directory was not changed; \(Self.upgradeAdvice). If the \
            version was raised while this node was stopping, start the node once with release 0.11
            """
        case .joinedOlderCluster(let node, let version):
            """
            cannot join a cluster of format version \(version), because this release needs at least \
            \(FormatVersion.oldestWritable); stop this node, and delete its entry with `apus cluster leave \
            \(node.rawValue)`; then \(Self.upgradeAdvice)
            """
        case .file(let operation, let path, let reason):
            "\(operation) \(path) failed: \(reason); check the disk and the permissions"
        case .refused(let reason): reason
        case .seed(let seed, let reason):
            """
            no valid response from the member at \(seed) (\(reason)); check that the node is running and \
            that this is its client address
            """
        case .unavailable(let seed, let reason):
            "the member at \(seed) cannot admit this node now (\(reason)); try again"
        case .certificate(let error): "\(error)"
        case .store(let error): "\(error)"
        case .consensus(let error): "\(error)"
        }
    }

    /// Whether a retry may succeed.
    package var isTemporary: Bool {
        switch self {
        case .busy, .seed, .unavailable: true
        default: false
        }
    }

    init(_ error: WireError, path: String) {
        switch error {
        case .version(_, let found, let newest): self = .newerFormat(path: path, found: found, newest: newest)
        default: self = .damaged(path: path, detail: "\(error)")
        }
    }
}

/// Evaluates `body`, and converts a `CertificateError` to a `MembershipError`.
func mappingCertificateError<Value>(
    _ body: @autoclosure () throws(CertificateError) -> Value
) throws(MembershipError) -> Value {
    do { return try body() } catch { throw .certificate(error) }
}

func mappingStoreError<Value>(
    _ body: @autoclosure () throws(StoreError) -> Value
) throws(MembershipError) -> Value {
    do { return try body() } catch { throw .store(error) }
}
