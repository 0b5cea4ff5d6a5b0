import ApusBase
import Synchronization

/// Manages received snapshots in the `incoming` directory, and installs them atomically:
///
/// 1. The chunks are written to a file such as `00c7.new`.
/// 2. Once complete, verified and synced, the file is renamed to `00c7.<random number>`.
/// 3. The journal commits a `LogReset` with that number. This is the commit point.
/// 4. The file replaces the partition's state store.
///
/// A crash before step 3 leaves the old state store and log. After step 3, recovery completes the
/// installation. Recovery deletes all other files in the directory.
///
/// Concurrent imports share the journal commit, and the syncs of the `incoming` and `parts` directories.
final class IncomingSnapshots: Sendable {
    private let directory: String
    private let partitionsDirectory: String
    private struct State {
        /// The imports in progress, with their completion handlers.
        var imports: [PartitionID: (@Sendable (Result<Void, SnapshotError>) -> Void)?] = [:]
        /// The bytes that each import has yet to write.
        var claims: [PartitionID: Int] = [:]
        /// The completion handlers of the renames that wait for a sync of the directory.
        var unsyncedRenames: [@Sendable (StoreError?) -> Void] = []
        var isClosed = false
    }
    private let state = Mutex(State())
    let rejected: RejectedImports = RejectedImports()
    let oldCopies: OldCopies

    init(directory: String, parts: String) {
        self.directory = directory
        self.partitionsDirectory = parts
        oldCopies = OldCopies(directory: StoreFile.parent(of: directory))
    }

    // MARK: Imports in progress

    /// Registers an import. Throws `.busy` if another import of the partition is in progress.
    func begin(_ partition: PartitionID, byteCount: Int) throws(SnapshotError) {
        try state.withLock { (state) throws(SnapshotError) in
            guard !state.isClosed else { throw .store(.closed) }
            guard state.imports[partition] == nil else { throw .busy }
            state.imports.updateValue(nil, forKey: partition)
            state.claims[partition] = byteCount
        }
    }

    /// The disk space that the imports in progress still need.
    var claimedBytes: Int { state.withLock { $0.claims.values.reduce(0, +) } }

    func didWrite(_ byteCount: Int, of partition: PartitionID) {
        state.withLock { $0.claims[partition]? -= byteCount }
    }

    /// Whether the partition's import is still under way, and the store is open.
    func isInProgress(_ partition: PartitionID) -> Bool { state.withLock { $0.imports[partition] != nil } }

    func wait(for partition: PartitionID, _ reply: @escaping @Sendable (Result<Void, SnapshotError>) -> Void)
    {
        state.withLock { $0.imports[partition] = .some(reply) }
    }

    func end(_ partition: PartitionID, _ result: Result<Void, SnapshotError>) {
        let reply = state.withLock { state in
            state.claims[partition] = nil
            return state.imports.removeValue(forKey: partition)
        }
        reply??(result)
    }

    /// Fails all imports because the store has closed.
    func failAll() {
        let imports = state.withLock { state in
            defer { state.imports = [:] }
            state.isClosed = true
            return state.imports
        }
        for partition in imports.keys.sorted() { imports[partition]??(.failure(.store(.closed))) }
    }

    /// Simulates a crash: drops all imports without calling their handlers.
    func abandon() {
        let forgotten = state.withLock { state in
            defer { state = State(isClosed: true) }
            return state
        }
        withExtendedLifetime(forgotten) {}
    }

    // MARK: Files

    func temporaryPath(_ partition: PartitionID) -> String {
        directory + "/" + StateStore.name(of: partition) + ".new"
    }

    func path(_ partition: PartitionID, image: UInt64) -> String {
        directory + "/" + StateStore.name(of: partition) + "." + image.hexadecimal(digits: 16)
    }

    /// Creates the directory if it does not exist.
    func createDirectory() throws(StoreError) { try StoreFile.createDirectory(directory) }

    /// Renames a complete, synced snapshot file from `.new` to the name that contains its `image` ID. Call it
    /// on `queue`.
    ///
    /// The directory is synced after the jobs that are already queued, so their renames share the sync.
    /// `onSynced` receives the sync's error, if any. A failed sync fails all of these renames, because a
    /// second sync could succeed without writing them (D16).
    func renameCompletedFile(
        _ partition: PartitionID, image: UInt64, on queue: SnapshotQueue,
        onSynced: @escaping @Sendable (StoreError?) -> Void
    ) throws(StoreError) {
        try StoreFile.rename(temporaryPath(partition), to: path(partition, image: image))
        let isFirst: Bool = state.withLock { state in
            state.unsyncedRenames.append(onSynced)
            return state.unsyncedRenames.count == 1
        }
        guard isFirst else { return }
        queue.async { [self] in
            var failure: StoreError?
            do throws(StoreError) { try StoreFile.syncDirectory(directory) } catch { failure = error }
            for handler in state.withLock({ exchange(&$0.unsyncedRenames, with: []) }) { handler(failure) }
        }
    }

    /// Deletes an import's files. If that fails, the next start deletes them.
    func remove(_ partition: PartitionID, image: UInt64) {
        try? StoreFile.remove(temporaryPath(partition))
        try? StoreFile.remove(path(partition, image: image))
    }

    /// Replaces the partition's state store, which must be closed. The journal must have committed the reset.
    /// The replacement is durable after `syncMoves`.
    func moveIntoPlace(_ partition: PartitionID, image: UInt64) throws(StoreError) {
        let home: String = home(of: partition)
        try oldCopies.takeStateStore(of: partition, image: image)
        if StoreFile.exists(home) {
            // Durably delete the old write-ahead log before the rename, or SQLite would apply it to the new
            // file.
            for suffix in ["-wal", "-shm"] { try StoreFile.remove(home + "/state.db" + suffix) }
            try DamageMarker.removeAll(in: home)
            try PageLedger.removeSaved(beside: home + "/state.db")
            try StoreFile.syncDirectory(home)
        } else {
            try StoreFile.createDirectory(home, syncName: false)
        }
        try StoreFile.rename(path(partition, image: image), to: home + "/state.db")
    }

    /// Syncs the directories that `moveIntoPlace` has changed. The source directory is last, so that its sync
    /// cannot delete a file whose new name is not durable.
    func syncMoves(of partitions: [PartitionID]) throws(StoreError) {
        for changed in partitions.map(home) + [partitionsDirectory, directory] {
            try StoreFile.syncDirectory(changed)
        }
    }

    private func home(of partition: PartitionID) -> String {
        partitionsDirectory + "/" + StateStore.name(of: partition)
    }

    // MARK: Recovery

    /// Deletes the incomplete files. This writes nothing, so it works on a full disk.
    func removeIncompleteFiles() throws(StoreError) {
        for name in try StoreFile.fileNames(in: directory) where name.hasSuffix(".new") {
            try StoreFile.remove(directory + "/" + name)
        }
    }

    /// Completes installations that the journal committed before a crash.
    func recover(_ openJournal: () throws(StoreError) -> JournalDatabase) throws(StoreError) {
        let found = Set(try StoreFile.fileNames(in: directory))
        guard found.contains(where: { !$0.hasSuffix(".new") }) else { return }
        var decided: [(PartitionID, LogReset)] = []
        try openJournal().forEachRow { (key, row) throws(StoreError) in
            // `RecoveredJournal` decides whether the node can start without a damaged row.
            guard BatchHeader.isIntact(row) else { return }
            do {
                try RowEntries.forEach(row, try BatchHeader.decode(row)) { entry in
                    guard case .control(let control) = entry, case .reset(let reset) = control.kind else {
                        return
                    }
                    decided.append((control.partition, reset))
                }
            } catch {
                throw .unreadableRow(row, sequence: key, error)
            }
        }
        for (partition, reset) in decided {
            let name = path(partition, image: reset.imageID).split(separator: "/").last.map(String.init)
            guard let name, found.contains(name) else { continue }
            try moveIntoPlace(partition, image: reset.imageID)
            try syncMoves(of: [partition])
        }
    }

    /// Deletes all remaining files. Call it after the journal is verified.
    func removeLeftovers() throws(StoreError) {
        try oldCopies.removeLeftovers()
        for name in try StoreFile.fileNames(in: directory) { try StoreFile.remove(directory + "/" + name) }
    }
}
