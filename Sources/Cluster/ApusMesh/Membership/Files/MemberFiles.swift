import ApusBase
import ApusClusterCore
import ApusStorage
import Foundation

/// Reads and writes the membership files in a data directory. Each file is replaced atomically
/// (`CredentialFile`).
///
/// Writing `cluster/member` is the commit point of a bootstrap or join; the directory is not used before
/// that. `cluster/draft` is written first and removed last. If it exists without `member`, the other files
/// are left over from an interrupted attempt and can be deleted.
struct MemberFiles {
    let dataPath: String
    var clusterPath: String { dataPath + "/cluster" }
    var controlPath: String { dataPath + "/control" }
    var mapPath: String { clusterPath + "/map" }
    private var memberPath: String { clusterPath + "/member" }
    private var peersPath: String { clusterPath + "/peers" }
    private var tokensPath: String { clusterPath + "/tokens" }
    private var draftPath: String { clusterPath + "/draft" }
    private var replacementPath: String { clusterPath + "/replacement" }

    init(_ data: String) { self.dataPath = data }

    // MARK: Membership

    var hasMembership: Bool { StoreFile.exists(memberPath) }

    /// Reads the stored membership. Returns nil if the node is not a member yet.
    func membership() throws(MembershipError) -> Membership? {
        guard hasMembership else { return nil }
        let record = try read(memberPath) { (bytes) throws(WireError) in try MembershipFile.decode(bytes) }
        guard FormatVersions.newestSupported.canRead(record.constants.formats) else {
            throw .newerFormat(
                path: memberPath, found: UInt64(record.constants.formats.journal),
                newest: UInt64(FormatVersions.newestSupported.journal))
        }
        let credentials = try mappingCertificateError(NodeCredentials(directory: clusterPath))
        guard credentials.identity.cluster == record.constants.cluster,
            credentials.identity.node == record.node
        else {
            throw .otherCertificate(
                path: clusterPath + "/node.pem", issuedTo: credentials.identity,
                directoryOf: CertificateIdentity(cluster: record.constants.cluster, node: record.node))
        }
        let peers = try read(peersPath) { (bytes) throws(WireError) in try PeersFile.decode(bytes) }
        return Membership(record: record, peers: peers, credentials: credentials)
    }

    func write(_ record: MembershipRecord) throws(MembershipError) {
        try write(MembershipFile.encode(record), memberPath, .open)
    }

    func write(_ peers: [Peer]) throws(MembershipError) {
        try write(PeersFile.encode(peers), peersPath, .open)
    }

    func write(_ table: JoinTokenTable) throws(MembershipError) {
        try write(table.encoded(), tokensPath, .secret)
    }

    func tokens() throws(MembershipError) -> JoinTokenTable {
        guard StoreFile.exists(tokensPath) else { return JoinTokenTable() }
        return try read(tokensPath, .secret) { (bytes) throws(WireError) in try JoinTokenTable.decode(bytes) }
    }

    /// Returns the map that the node has saved, if it is readable.
    func savedMap() throws(StoreError) -> SavedMap? {
        try StoreFile.read(mapPath).flatMap { SavedMap(decoding: $0) }
    }

    /// Reads and verifies a temporary copy of the control log, because opening the log modifies its files.
    func controlLog(of replica: ReplicaID) throws(ConsensusStoreError) -> Raft.PersistentState {
        guard StoreFile.exists(controlPath) else {
            throw .damaged(path: controlPath, detail: "it is missing")
        }
        // The copy starts with the original's permissions, so it needs a private parent.
        let folder: String = TemporaryFolder.path + "apus-control-\(UUID())"
        let copy: String = folder + "/control"
        try ConsensusFile.createDirectory(folder, syncName: false)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        do {
            // The copy of a symbolic link would lead to the original files.
            let original: String = URL(filePath: controlPath).resolvingSymlinksInPath().path
            try FileManager.default.copyItem(atPath: original, toPath: copy)
            // The original may be write-protected.
            for name in try [""] + FileManager.default.contentsOfDirectory(atPath: copy) {
                try FileManager.default.setAttributes(
                    [.posixPermissions: 0o700], ofItemAtPath: copy + "/" + name)
            }
        } catch {
            throw .io(operation: "copying", path: controlPath, reason: error.localizedDescription)
        }
        do {
            return try ConsensusStore.open(directory: copy, replica: replica).state
        } catch {
            // Name the original file instead of its copy.
            let original = { (path: String) in path.replacingOccurrences(of: copy, with: controlPath) }
            switch error {
            case .damaged(let path, let detail): throw .damaged(path: original(path), detail: detail)
            case .foreign(let path, let owner): throw .foreign(path: original(path), owner: owner)
            case .newerFormat(let path, let detail): throw .newerFormat(path: original(path), detail: detail)
            default: throw error
            }
        }
    }

    /// Throws unless the files show that the cluster has reached `FormatVersion.oldestWritable`.
    ///
    /// Any of them can lag: `member` has the version at the join, the map is saved after its commit, and a
    /// replaced store begins without a version.
    func requireWritableFormat(of membership: Membership) throws(MembershipError) {
        let joined: FormatVersion = membership.constants.formats.version
        var marked: FormatVersion?
        do throws(StoreError) {
            marked = try PartitionStore.storedIdentity(in: dataPath)?.markedVersion
        } catch {
            // Opening the store reports a newer format, and repairs damage.
            if case .newerFormat = error { return }
        }
        // Only a release that has passed this check marks a directory with a later version.
        if let marked, marked > .oldestWritable { return }
        let saved: FormatVersion? = try? savedMap()?.map.formatVersion
        if max(joined, saved ?? joined) >= .oldestWritable { return }
        // A raise counts even if it is uncommitted: it is proposed once every directory is marked, so no
        // earlier release can return.
        let logged: FormatVersion? = try? controlLog(of: membership.replica).latestMap()?.formatVersion
        // A directory is marked before the raise, so its mark counts only if no map has survived.
        let version: FormatVersion = [saved, logged].compactMap { $0 }.max() ?? marked ?? joined
        guard version >= .oldestWritable else { throw .olderCluster(directory: dataPath, version: version) }
    }

    // MARK: Replacing the store

    func replacement() throws(MembershipError) -> MembershipRecord? {
        guard StoreFile.exists(replacementPath) else { return nil }
        return try read(replacementPath) { (bytes) throws(WireError) in try MembershipFile.decode(bytes) }
    }

    func write(replacement: MembershipRecord) throws(MembershipError) {
        try write(MembershipFile.encode(replacement), replacementPath, .open)
    }

    func commitReplacement() throws(MembershipError) {
        try mappingStoreError(StoreFile.rename(replacementPath, to: memberPath))
        try mappingStoreError(StoreFile.syncDirectory(clusterPath))
    }

    // MARK: The authority

    private var authorityPath: String { clusterPath + "/authority.key" }

    /// Whether this node holds the authority's key, which is needed to admit nodes.
    var holdsAuthority: Bool { StoreFile.exists(authorityPath) }

    /// Loads the cluster's certificate authority from this node's data directory. The files may have been
    /// copied from the node that bootstrapped the cluster.
    ///
    /// - Throws: `.invalid` if the authority belongs to another cluster.
    func authority(of membership: Membership) throws(MembershipError) -> ClusterAuthority {
        let authority = try mappingCertificateError(
            ClusterAuthority(cluster: membership.cluster, directory: clusterPath))
        // Check the signature instead of equality, because the authority's certificate may have been renewed
        // since the copy was saved.
        guard membership.credentials.authorities.contains(where: authority.certificate.isSigned) else {
            throw .invalid(
                """
                \(authorityPath) is not this cluster's authority key; remove it and authority.pem, or \
                replace both with the copies saved from the node that bootstrapped the cluster
                """)
        }
        return authority
    }

    // MARK: Bootstrapping and joining

    /// Throws if the directory contains data that a bootstrap or join must not overwrite.
    func checkUnused() throws(MembershipError) {
        let identity = try mappingStoreError(PartitionStore.storedIdentity(in: dataPath))
        if let identity {
            // Allow an existing identity file only if an interrupted bootstrap or join left it. In that case
            // the incarnation is 0 and the draft file exists.
            guard identity.role == .member, identity.incarnation.rawValue == 0,
                StoreFile.exists(draftPath)
            else {
                let what =
                    identity.role == .alone
                    ? "the data of a single node, which cannot join a cluster"
                    : """
                    the data of node \(identity.node.rawValue) of cluster \(identity.cluster), \
                    but no cluster/member file (restore it, or replace the node with `apus cluster join`)
                    """
                throw .inUse(directory: dataPath, what: what)
            }
        }
        // Reject a directory that contains actor records, because an interrupted bootstrap or join creates
        // none. Skip this check if a backup is staged, because its records can be restored again.
        let holdsRecords = try mappingStoreError(
            StagedBackup(directory: dataPath).origin() == nil
                ? PartitionStore.containsRecords(in: dataPath) : false)
        guard !holdsRecords else {
            throw .inUse(directory: dataPath, what: "actor data, but no membership or identity file")
        }
        if StoreFile.exists(controlPath + "/control.db"), !StoreFile.exists(draftPath) {
            throw .inUse(directory: dataPath, what: "a voter's log, but no cluster/member file")
        }
    }

    /// Starts a bootstrap or join attempt, and deletes the files of an interrupted attempt.
    ///
    /// - Returns: The store ID. It is stable across attempts, so a node that missed the join response is
    ///   admitted again with the same node ID.
    func beginDraft() throws(MembershipError) -> StoreID {
        try checkUnused()
        var generator = SystemRandomNumberGenerator()
        let store = draftStore() ?? StoreID.random(using: &generator)
        try write(Array("apus-draft 1\nstore \(store)\n".utf8), draftPath, .open)
        for name in ["control", "lanes", "parts", "identity"] { try removeIfPresent(dataPath + "/" + name) }
        for name in ["node.pem", "cluster.pem", "authority.key", "authority.pem", "peers", "map", "tokens"] {
            try removeIfPresent(clusterPath + "/" + name)
        }
        try mappingStoreError(StoreFile.syncDirectory(dataPath))
        return store
    }

    private func draftStore() -> StoreID? {
        guard let bytes = try? CredentialFile.read(draftPath, .open),
            let text = String(validating: bytes, as: UTF8.self)
        else { return nil }
        let lines = text.split(separator: "\n")
        guard lines.count == 2, lines[0] == "apus-draft 1", lines[1].hasPrefix("store ") else { return nil }
        return StoreID(String(lines[1].dropFirst("store ".count)))
    }

    func removeDraft() throws(MembershipError) { try removeIfPresent(draftPath) }

    func removeIfPresent(_ path: String) throws(MembershipError) {
        guard StoreFile.exists(path) else { return }
        do { try FileManager.default.removeItem(atPath: path) } catch {
            throw .file(operation: "deleting", path: path, reason: error.localizedDescription)
        }
    }

    private func write(
        _ bytes: [UInt8], _ path: String, _ access: CredentialFile.Access
    ) throws(MembershipError) {
        try mappingCertificateError(CredentialFile.replace(path, with: bytes, access))
    }

    private func read<Value>(
        _ path: String, _ access: CredentialFile.Access = .open,
        _ decode: ([UInt8]) throws(WireError) -> Value
    ) throws(MembershipError) -> Value {
        let bytes = try mappingCertificateError(CredentialFile.read(path, access))
        do throws(WireError) { return try decode(bytes) } catch {
            throw MembershipError(error, path: path)
        }
    }
}
