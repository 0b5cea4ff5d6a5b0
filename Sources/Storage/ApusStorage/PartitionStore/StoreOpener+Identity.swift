import ApusBase

/// A generator backed by the configuration's source of randomness.
private struct InjectedGenerator: RandomNumberGenerator {
    let next64: @Sendable () -> UInt64
    mutating func next() -> UInt64 { next64() }
}

/// Reading, checking and creating the directory's identity.
extension StoreOpener {
    /// Loads the directory's identity. A single node also increments and saves its incarnation, or formats
    /// the directory if it has no identity yet. A cluster member's identity must already exist and match the
    /// configuration.
    /// - Returns: the identity, and whether the directory had neither data nor a restored backup.
    func loadOrCreateIdentity() throws(StoreError) -> (identity: StoreIdentity, isNew: Bool) {
        guard var identity = try storedIdentity() else {
            if let member = configuration.memberIdentity {
                // Fail instead of reformatting, so that a wiped disk cannot rejoin the cluster under its old
                // identity (R12).
                throw .damaged(
                    what: "the data directory \(directory) of node \(member.node.rawValue)",
                    detail: "the identity file is missing")
            }
            try StagedBackup(directory: directory).requireAllPartitions()
            return try format { (ring) throws(StoreError) in
                var generator = InjectedGenerator(next64: configuration.random)
                return StoreIdentity(
                    cluster: .random(using: &generator), node: NodeID(rawValue: 1),
                    store: .random(using: &generator), incarnation: Incarnation(rawValue: 1), ring: ring
                ).marked(with: configuration.formatVersion)
            }
        }
        try Self.checkPartitionsFolder(in: directory, of: identity)
        if let member = configuration.memberIdentity {
            try check(identity, against: member)
            return (identity, false)
        }
        guard identity.role == .alone else {
            throw .configuration(
                """
                \(directory) belongs to node \(identity.node.rawValue) of cluster \(identity.cluster), \
                but this node was started as a single node: start it with --mesh, or choose another \
                directory with --data
                """)
        }
        guard identity.ring.partitionCount == configuration.partitionCount else {
            throw .configuration(
                """
                \(directory) was created with \(identity.ring.partitionCount) partitions, but \
                \(configuration.partitionCount) are configured; correct the configuration
                """)
        }
        guard identity.incarnation.rawValue < .max else {
            throw .damaged(what: "the identity file", detail: "the incarnation counter is at its maximum")
        }
        identity.incarnation.rawValue += 1
        identity = identity.marked(with: configuration.formatVersion)
        try StoreFile.replace(identityPath, with: IdentityFile.encode(identity))
        return (identity, false)
    }

    private func storedIdentity() throws(StoreError) -> StoreIdentity? {
        guard let bytes = try StoreFile.read(identityPath) else { return nil }
        return try IdentityFile.decode(bytes)
    }

    private func check(
        _ identity: StoreIdentity, against member: StoreIdentity
    ) throws(StoreError) {
        guard identity.role == .member else {
            throw .configuration(
                """
                \(directory) belongs to a single node, which cannot join a cluster: start with an empty \
                directory (--data), or without --mesh
                """)
        }
        guard identity.cluster == member.cluster, identity.node == member.node,
            identity.store == member.store
        else {
            throw .configuration(
                """
                \(directory) contains store \(identity.store) of node \(identity.node.rawValue) of \
                cluster \(identity.cluster), but its membership file names store \(member.store) of node \
                \(member.node.rawValue) of cluster \(member.cluster): files from two data directories \
                were mixed; start with an empty directory and join again
                """)
        }
        guard identity.ring == member.ring else {
            throw .configuration(
                """
                \(directory) was created with a partition count or hash seed that differs from its \
                membership file: files from two data directories were mixed; start with an empty \
                directory and join again
                """)
        }
    }

    /// Formats a cluster member's directory, or checks its identity if it is already formatted.
    func format(as member: StoreIdentity) throws(StoreError) {
        if let identity = try storedIdentity() { return try check(identity, against: member) }
        _ = try format { (_) throws(StoreError) in member }
    }

    /// Returns whether the directory has a state store, or a journal that has committed at least one row.
    func containsRecords() throws(StoreError) -> Bool {
        let used = try StoreFile.fileNames(in: partitionsPath).contains { Int($0, radix: 16) != nil }
        let witness = try StoreFile.read(journalDirectory + "/witness").flatMap { Witness($0) }
        return used || witness?.sequence ?? 0 > 0
    }

    /// Formats a new directory. The identity is written last, so a directory without one was never in use.
    private func format(
        _ identity: (HashRing) throws(StoreError) -> StoreIdentity
    ) throws(StoreError) -> (identity: StoreIdentity, isNew: Bool) {
        let restored = StagedBackup(directory: directory)
        let wanted = try restored.origin()
        let isUsed = try containsRecords()
        guard wanted != nil || !isUsed else {
            throw .damaged(what: "the data directory \(directory)", detail: "the identity file is missing")
        }
        for path in [directory + "/lanes", journalDirectory, partitionsPath] {
            try StoreFile.createDirectory(path)
        }
        for suffix in ["", "-wal", "-shm"] { try StoreFile.remove(journalDirectory + "/journal.db" + suffix) }
        try JournalDatabase.create(path: journalDirectory + "/journal.db")
        try StoreFile.replace(journalDirectory + "/witness", with: Witness(sequence: 0, hash: 0).encoded())
        try StoreFile.syncDirectory(journalDirectory)
        var generator = InjectedGenerator(next64: configuration.random)
        let seed: (UInt64, UInt64) = (generator.next(), generator.next())
        guard let ring = wanted?.ring ?? HashRing(partitionCount: configuration.partitionCount, seed: seed)
        else {
            throw .configuration("\(configuration.partitionCount) is not a valid partition count")
        }
        var made = try identity(ring)
        if let wanted {
            guard made.ring == ring, ring.partitionCount == configuration.partitionCount else {
                let (count, own) = (ring.partitionCount, configuration.partitionCount)
                throw .configuration(
                    """
                    the backup in \(directory)/restore has \(count) partitions, but \(own) are \
                    configured; correct the configuration
                    """)
            }
            made.cluster = wanted.cluster
            try restored.moveIntoPlace(parts: partitionsPath)
        }
        try StoreFile.replace(identityPath, with: IdentityFile.encode(made))
        return (made, wanted == nil)
    }
}
