import ApusBase
import ApusClusterCore
import ApusStorage

/// Stores a replica's `Raft.PersistentState` in a SQLite file.
///
/// It is not thread-safe, and `apply` blocks on disk I/O. `ConsensusWriter` calls it on a serial queue.
package final class ConsensusStore {
    private let database: ConsensusDatabase
    private let commitMarker: CommitMarkerFile
    private let files: WatchedFiles
    private let logBytesMax: Int
    private var sealBuilder: SealBuilder
    private var failure: ConsensusStoreError?

    /// The size limits of the files.
    package struct Limits: Sendable {
        /// The size of the write-ahead log that triggers a checkpoint.
        package var logBytesMax = 4 << 20
        /// The maximum number of 4 KiB database pages, or nil for no limit.
        package var pagesMax: Int?

        package init() {}
    }

    private init(
        database: ConsensusDatabase, witness: CommitMarkerFile, files: WatchedFiles, ledger: SealBuilder,
        logBytesMax: Int
    ) {
        self.database = database
        self.files = files
        self.commitMarker = witness
        self.sealBuilder = ledger
        self.logBytesMax = logBytesMax
    }

    /// Opens the store in `directory`, and verifies that it is intact and belongs to `replica`. It never
    /// repairs damage or accepts a shortened log.
    ///
    /// If `initial` is given and no store exists, one is created with that state. Pass it only for a replica
    /// that has never voted or accepted an entry (R12). Without it, missing files are reported as damage.
    package static func open(
        directory: String, replica: ReplicaID, creating initial: Raft.PersistentState? = nil,
        limits: Limits = Limits()
    ) throws(ConsensusStoreError) -> (store: ConsensusStore, state: Raft.PersistentState) {
        let path = directory + "/control.db"
        let witnessPath = directory + "/witness"
        if let initial { try create(initial, replica, directory, path: path, witnessPath: witnessPath) }
        guard ConsensusFile.exists(path) else { throw .damaged(path: path, detail: "it is missing") }
        guard let witnessed = try CommitMarkerFile.read(path: witnessPath) else {
            throw .damaged(path: witnessPath, detail: "it is missing")
        }
        let database = try ConsensusDatabase(path: path, pagesMax: limits.pagesMax)
        try database.checkIntegrity()
        let seal = try database.readSeal()
        // Compare the database with the witness file to detect lost transactions. The database is written
        // first, so after a crash it may be one transaction ahead.
        guard seal == witnessed || seal.sequence == witnessed.sequence + 1 else {
            throw .damaged(
                path: path,
                detail: """
                    it ends at transaction \(seal.sequence), but its witness file ends at \
                    \(witnessed.sequence)
                    """)
        }
        let (state, ledger) = try database.readState(seal)
        guard seal.replica == replica, witnessed.replica == replica else {
            throw .foreign(path: path, owner: seal.replica)
        }
        // Sync the state before treating it as durable. After a crash during a commit, it may exist only in
        // the page cache.
        try database.checkpoint()
        let witness = try CommitMarkerFile(path: witnessPath)
        try witness.write(seal)
        let store = ConsensusStore(
            database: database, witness: witness, files: WatchedFiles([path, path + "-wal", witnessPath]),
            ledger: ledger, logBytesMax: limits.logBytesMax)
        return (store, state)
    }

    /// Creates the files if they do not exist. The database is renamed into place last. A `witness` file with
    /// sequence 0 but no database indicates an interrupted creation, which can be retried.
    private static func create(
        _ initial: Raft.PersistentState, _ replica: ReplicaID, _ directory: String, path: String,
        witnessPath: String
    ) throws(ConsensusStoreError) {
        guard !ConsensusFile.exists(path) else { return }
        if let witnessed = try CommitMarkerFile.read(path: witnessPath) {
            guard witnessed.replica == replica else {
                throw .foreign(path: witnessPath, owner: witnessed.replica)
            }
            guard witnessed.sequence == 0 else { throw .damaged(path: path, detail: "it is missing") }
        }
        try ConsensusFile.createDirectory(directory, syncName: false)
        // Sync the parent even if the directory already existed, because an earlier attempt may have crashed
        // before this sync.
        try ConsensusFile.syncDirectory(ConsensusFile.parent(of: directory))
        let temporary = path + ".new"
        for file in [temporary, path] {
            for suffix in ["", "-wal", "-shm"] { try ConsensusFile.remove(file + suffix) }
        }
        var ledger = SealBuilder(replica: replica)
        let write = EncodedRaftWrite(initial)
        try ledger.apply(write)
        try ConsensusDatabase.create(path: temporary, write, seal: ledger.seal)
        try CommitMarkerFile.create(path: witnessPath, ledger.seal)
        try ConsensusFile.syncDirectory(directory)
        try ConsensusFile.rename(temporary, to: path)
        try ConsensusFile.syncDirectory(directory)
    }

    /// Persists writes in order and in one transaction, with the semantics of `Raft.PersistentState.apply`.
    ///
    /// After an error, the outcome is unknown and the process must stop (R14). All later calls throw
    /// the same error.
    package func apply(_ writes: [Raft.Write]) throws(ConsensusStoreError) {
        if let failure { throw failure }
        do throws(ConsensusStoreError) {
            let recorded = writes.map { EncodedRaftWrite($0) }
            let next = try sealBuilder.applying(recorded)
            try database.commit(recorded, seal: next.seal)
            try commitMarker.write(next.seal)
            if let path = files.firstLostPath() {
                throw .damaged(path: path, detail: WatchedFiles.lossDetail)
            }
            sealBuilder = next
            if database.logBytes > logBytesMax { try database.checkpoint() }
        } catch {
            failure = error
            throw error
        }
    }
}
