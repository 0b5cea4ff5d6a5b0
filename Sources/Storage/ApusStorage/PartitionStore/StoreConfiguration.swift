import ApusBase

/// The data directory, limits and intervals of a `PartitionStore`.
package struct StoreConfiguration: Sendable {
    /// The data directory. It is created if necessary, but its parent must exist.
    package var directory: String
    /// The number of partitions. An existing directory must have been created with the same number.
    package var partitionCount = 256
    /// Whether other nodes replicate the logs. If true, unapplied records found at startup are not applied
    /// until `commit` is called, because they may still be truncated. If false, they count as committed.
    package var isReplicated = false
    /// Whether to index the journal even if the store is not replicated, so that a continuous backup can call
    /// `readLog`.
    package var indexesJournal: Bool = false
    /// The format version to which a single node upgrades its directory at startup. Cluster members use the
    /// cluster's version instead.
    package var formatVersion = FormatVersion.current
    /// The size limit of a group commit. A larger record is committed on its own.
    package var batchBytesMax = 1 << 20
    /// The maximum number of records and control entries in a group commit.
    package var batchRecordsMax = 16_384
    /// The time between two rounds of the applier. Committed records wait for at most four rounds, or one
    /// round for every 64 partitions if that is longer.
    /// A round spreads its work over the following interval.
    package var applyInterval: Duration = .seconds(1)
    /// Once a partition's unapplied records reach this size, they are applied without waiting for
    /// `applyInterval`.
    package var applyBytesMax = 1 << 20
    /// The maximum number of records in one apply transaction, which limits how long readers are blocked.
    package var applyRecordsMax = 4_096
    /// When the journal exceeds this size, its oldest half is applied, checkpointed and deleted.
    package var journalBytesMax = 64 << 20
    /// The size at which the journal's write-ahead log is checkpointed.
    package var journalLogBytesMax = 16 << 20
    /// The number of bytes to preallocate at a time in the journal's write-ahead log, because a commit that
    /// extends a file takes twice as long. Zero disables preallocation.
    package var walPreallocationBytes = 2 << 20
    /// The size at which a state store's write-ahead log is checkpointed.
    package var stateLogBytesMax = 1 << 20
    /// The number of bytes by which the journal may exceed `journalBytesMax` to retain records for replicas
    /// that are receiving a snapshot. If the journal grows further, those replicas need a new snapshot.
    package var pinnedJournalBytesMax = 256 << 20
    /// The maximum size of a state store's write-ahead log while a snapshot is being read.
    package var pinnedStateLogBytesMax = 256 << 20
    /// Bytes in one chunk of a snapshot.
    package var snapshotChunkBytes = 256 << 10
    /// The approximate limit on open state stores, each of which uses two file descriptors and some memory.
    /// Reopening a closed store takes well under a millisecond.
    package var openStateStoresMax = 512
    /// Whether the journal thread spins briefly for new records before it sleeps.
    package var spinsBeforeSleep = false
    /// The interval between syncs of the `Witness` file. The file is written, but not synced, after every
    /// commit.
    package var witnessInterval: Duration = .seconds(1)
    /// The maximum size of the journal file in 4 KiB pages, or nil for no limit. Exceeding it fails like a
    /// full disk.
    package var journalPagesMax: Int?
    /// The free disk space below which `isLowOnDisk` is true. Nil selects a tenth of the disk, up to 1 GiB.
    package var diskReserveBytes: Int?
    /// Whether the store may fail so that a restart returns a state store to service (D220).
    package var mayRequestRestart: Bool = false
    /// Whether the directory has a `Ballast` file.
    package var keepsBallast: Bool = false
    /// The node's memory limit.
    package var memoryBytes: Int = .max
    /// The threads that the store may borrow to open and update uncached state stores.
    package var threadPool: ParallelWork = .serial
    /// Whether `close` empties all write-ahead logs, which shortens the next start.
    package var emptiesLogsOnClose: Bool = false
    /// Returns a counter that rises when the calling thread reads from the disk.
    package var cacheMissCount: @Sendable () -> Int = { PageCache.missCount() }
    /// Returns the total and free space of the disk that contains a directory.
    package var diskSpace: @Sendable (String) -> DiskSpace? = { DiskSpace(of: $0) }

    /// Whether the store runs without threads. The caller then drives it with the methods in
    /// `PartitionStore+Steps.swift`.
    package var isStepped = false
    /// A monotonic clock for measuring intervals.
    package var clock: @Sendable () -> Duration = { [start = ContinuousClock.now] in
        ContinuousClock.now - start
    }
    /// The source of randomness for identities and snapshot numbers.
    package var random: @Sendable () -> UInt64 = { .random(in: 0 ... .max) }

    /// The expected identity of a cluster member's directory, as written by `PartitionStore.format`. Its
    /// incarnation is ignored. Nil for a single node, which formats an empty directory itself.
    package private(set) var memberIdentity: StoreIdentity?

    package init(directory: String) { self.directory = directory }

    /// Creates the configuration of a cluster member.
    package init(directory: String, member: StoreIdentity) {
        self.directory = directory
        self.memberIdentity = member
        partitionCount = member.ring.partitionCount
        isReplicated = true
    }

    /// The threads for work on many state stores. Each needs memory for a transaction, and may open one store
    /// beyond `openStateStoresMax`.
    var workers: ParallelWork {
        guard !isStepped else { return .serial }
        return threadPool.limited(to: min(memoryBytes / (64 << 20), openStateStoresMax / 16))
    }

    /// Raises `openStateStoresMax` to fit the available resources, because reopening a state store costs more
    /// than a transaction. It allows one store per 2 MiB of `memoryBytes`, and uses at most half of the
    /// `spareFiles` file descriptors.
    package mutating func raiseOpenStoreLimit(spareFiles: Int, memoryBytes: Int) {
        openStateStoresMax = max(openStateStoresMax, min(spareFiles / 4, memoryBytes / (2 << 20)))
    }
}
