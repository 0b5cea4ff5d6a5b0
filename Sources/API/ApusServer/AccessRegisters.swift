import ApusBase
import ApusCluster
import ApusClusterCore
import ApusGateway
import ApusMesh
import ApusProtocol
import ApusStorage
import Synchronization

/// Stores a single node's token hashes in the file `access` in its data directory.
final class AccessFile: TokenRegistry {
    private let file: AccessTokenFile
    private let cachedTable: Mutex<AccessTable>

    /// Loads the file, if it exists. Throws if it cannot be read or decoded.
    init(directory: String) throws {
        file = AccessTokenFile(directory: directory)
        cachedTable = Mutex(try file.read())
    }

    var table: AccessTable? { cachedTable.withLock { $0 } }

    func add(_ grant: AccessGrant) async throws(ActorError) {
        try change { table in
            for old in table.expiredGrants(at: grant.createdAt) { table.remove(old.digest) }
            return table.add(grant)
        }
    }

    func revoke(_ digests: [[UInt8]]) async throws(ActorError) {
        try change { table in
            for digest in digests { table.remove(digest) }
            return true
        }
    }

    /// Writes a change to disk before making it visible. Blocking is acceptable because changes are rare.
    private func change(_ body: (inout AccessTable) -> Bool) throws(ActorError) {
        try cachedTable.withLock { (cachedTable) throws(ActorError) in
            var table = cachedTable
            guard body(&table) else { throw .tooManyTokens }
            do throws(StoreError) {
                try StoreFile.replace(file.path, with: table.encoded())
            } catch {
                throw ActorError(.nodeUnavailable, "cannot store the tokens: \(error)")
            }
            cachedTable = table
        }
    }
}

/// Stores a cluster's token hashes in the partition map.
final class ClusterAccess: TokenRegistry {
    private typealias Attachment = (control: any ControlPlane, maps: MapCache)

    /// The control plane and the partition map, or nil until the node is a member.
    private let attachment = Mutex<Attachment?>(nil)

    func attach(_ control: any ControlPlane, maps: MapCache) {
        attachment.withLock { $0 = (control, maps) }
    }

    var table: AccessTable? { attachment.withLock { $0 }?.maps.map?.access }
    var isStale: Bool { attachment.withLock { $0 }?.maps.isConfirmed.load(ordering: .relaxed) != true }

    func add(_ grant: AccessGrant) async throws(ActorError) { try await propose([.grantAccess(grant)]) }

    func revoke(_ digests: [[UInt8]]) async throws(ActorError) {
        try await propose(digests.map { .revokeAccess(digest: $0) })
    }

    /// Proposes the commands to the control plane, and waits until they are applied on this node.
    private func propose(_ commands: [Command]) async throws(ActorError) {
        guard let control = attachment.withLock({ $0 })?.control, await control.currentMap() != nil else {
            throw ActorError(
                .nodeUnavailable,
                """
                the node has not received the partition map, which stores the tokens; try again \
                shortly
                """)
        }
        let outcomes: [Outcome]
        do {
            outcomes = try await control.propose(commands)
        } catch {
            throw ActorError(
                .nodeUnavailable,
                """
                a majority of the voters did not respond, so the change may or may not have been \
                applied; check `apus tokens list`
                """)
        }
        for case .refused(let refusal) in outcomes {
            if refusal == .full { throw .tooManyTokens }
            throw ActorError(.tokenChangeRefused, "\(refusal)")
        }
    }
}

extension ActorError {
    fileprivate static let tooManyTokens = ActorError(
        .tooManyTokens,
        """
        the limit of \(AccessTable.grantsMax) tokens is reached; revoke some or wait for them to \
        expire
        """)
}
