import ApusBase

/// Opens a data directory: locks it, checks its identity, opens the state stores and verifies the journal. An
/// unreplicated store then replays the unapplied records.
struct StoreOpener {
    let configuration: StoreConfiguration
    let directory: String
    var identityPath: String { Self.identityPath(in: directory) }
    var journalDirectory: String { directory + "/lanes/0" }
    var partitionsPath: String { directory + "/parts" }

    static func identityPath(in directory: String) -> String { directory + "/identity" }

    init(_ configuration: StoreConfiguration) {
        self.configuration = configuration
        directory = configuration.directory
    }

    /// Opens the store. Pass `lock` if the caller already holds the directory lock; the store then owns it.
    func open(holding lock: DirectoryLock?) throws(StoreError) -> PartitionStore {
        guard HashRing(partitionCount: configuration.partitionCount, seed: (0, 0)) != nil else {
            let count: Int = configuration.partitionCount
            throw .configuration("the partition count must be a power of two from 1 to 65536, not \(count)")
        }
        try StoreFile.createDirectory(directory)
        let lock = if let lock { lock } else { try DirectoryLock(directory: directory) }
        let (identity, isNew) = try loadOrCreateIdentity()
        if !StoreFile.exists(partitionsPath) { try StoreFile.createDirectory(partitionsPath) }
        let incoming = IncomingSnapshots(directory: directory + "/incoming", parts: partitionsPath)
        try incoming.removeIncompleteFiles()
        let spareBytes = DiskGauge(configuration).bytesAboveReserve(backlogBytes: 0)
        // The store can open without this space, and `reviewOldCopies` reports the error.
        try? incoming.oldCopies.removeExpiredCopies(spareBytes: spareBytes)
        Ballast(configuration: configuration).adjust()
        let restored = StagedBackup(directory: directory)
        restored.removeDownloads()
        try restored.remove()
        let tables = StateStoreSet(
            partitionCount: configuration.partitionCount, parts: partitionsPath,
            openMax: configuration.openStateStoresMax)
        tables.markedVersion = identity.markedVersion
        let templates = try StateTemplates(for: tables, scratch: partitionsPath + "/template")
        readAheadJournal()
        try incoming.recover { () throws(StoreError) in
            try RecoveredJournal.open(directory: journalDirectory, configuration: configuration)
        }
        let disk = DiskGauge(configuration)
        let applied = try openStateStores(tables)
        let recovered = try readJournal(tables, applied: applied)
        if !configuration.isReplicated {
            try replay(recovered.unappliedRecords, into: tables, template: templates.current, disk: disk)
        }
        try readAhead(tables)
        let reclaimer = SpaceReclaimer(
            partitionCount: tables.count, unfinished: try prepareReclaiming(tables, disk: disk))
        // Truncate the write-ahead log, so that the remains of an interrupted commit cannot later be mistaken
        // for lost commits.
        try recovered.database.truncateWAL()
        try incoming.removeLeftovers()
        let witness = try WitnessFile(path: journalDirectory + "/witness")
        try witness.write(Witness(sequence: recovered.sequence, hash: recovered.hash))
        try witness.sync()
        let failureLatch = FailureLatch()
        let ends = recovered.logEnds
        let logs = recovered.logs
        let positions = ends.map(\.position)
        let applier = Applier(
            tables: tables, applied: configuration.isReplicated ? applied.map(\.position) : positions,
            templates: templates, incoming: incoming, disk: disk, reclaimer: reclaimer,
            configuration: configuration, failureLatch: failureLatch, lock: lock,
            journalFiles: WatchedFiles(RecoveredJournal.fileNames.map { journalDirectory + "/" + $0 }))
        if configuration.isReplicated { applier.enqueueRecovered(recovered.unappliedRecords) }
        let pins = JournalPins()
        let writer = JournalRows(
            recovered: recovered, witness: witness, applier: applier, pins: pins,
            configuration: configuration)
        let journalWriter = JournalWriter(
            writer: writer, ends: positions, applier: applier,
            failureLatch: failureLatch, polls: configuration.spinsBeforeSleep)
        applier.setJournal(journalWriter)
        return PartitionStore(
            directory: directory, identity: identity, ends: ends, logs: logs, journalWriter: journalWriter,
            applier: applier,
            snapshots: SnapshotResources(
                queue: SnapshotQueue(isStepped: configuration.isStepped), pins: pins, incoming: incoming,
                chunkBytes: configuration.snapshotChunkBytes, random: configuration.random),
            failureLatch: failureLatch, lock: lock, configuration: configuration, isNew: isNew)
    }

    /// Throws if the folder of the state stores is missing below format version 6. From that version, the
    /// journal either rebuilds or reveals each missing state store (D102).
    static func checkPartitionsFolder(in directory: String, of stored: StoreIdentity) throws(StoreError) {
        if let version = stored.markedVersion, version >= .v6 { return }
        let path: String = directory + "/parts"
        guard try StoreFile.isPresent(path) else { throw .damaged(what: path, detail: "it is missing") }
    }

    /// Fetches the journal's pages, which its verification would read one at a time.
    private func readAheadJournal() {
        // Trimming only begins at `journalBytesMax`, so the file of a busy node is always larger.
        let bytesMax: Int = configuration.journalBytesMax + configuration.pinnedJournalBytesMax
        PageCache.load(journalDirectory + "/journal.db", bytesMax: bytesMax, using: configuration.workers)
    }

    /// Opens the existing state stores.
    /// - Returns: the last applied record of each partition.
    private func openStateStores(_ tables: StateStoreSet) throws(StoreError) -> [LogEnd] {
        var present: [Int] = []
        for name in try StoreFile.fileNames(in: partitionsPath).sorted() {
            guard let index = Int(name, radix: 16) else { continue }
            guard 0..<tables.count ~= index else {
                throw .damaged(what: partitionsPath, detail: "partition \(name) does not exist")
            }
            present.append(index)
        }
        let ends: [LogEnd?] = try configuration.workers.map(present) { (index) throws(StoreError) in
            defer { tables.closeIdle() }
            return try unlessDamaged { () throws(StoreError) in
                try tables[index].openIfPresent()
            }
        }
        var applied = [LogEnd](repeating: .empty, count: tables.count)
        for (index, end) in zip(present, ends) { applied[index] = end ?? .empty }
        return applied
    }

    /// Reads the journal, and marks the state stores that it cannot bring up to date as damaged.
    private func readJournal(
        _ tables: StateStoreSet, applied: [LogEnd]
    ) throws(StoreError) -> sending RecoveredJournal {
        let recovered = try RecoveredJournal.read(
            directory: journalDirectory, configuration: configuration, applied: applied,
            skipping: Set(tables.damage.reasons.keys.map { Int($0.rawValue) }))
        for index in recovered.outdatedPartitions {
            tables[index].markDamaged(ChainVerifier.lossDetail(after: applied[index].position))
        }
        return recovered
    }

    /// Fetches the pages that `prepareReclaiming` and the partitions' owner would read one at a time. Call it
    /// after `readJournal`, which would drop the records of a store in which a read has failed.
    private func readAhead(_ tables: StateStoreSet) throws(StoreError) {
        try configuration.workers.forEach(tables.stores.filter { StoreFile.exists($0.path) }) { store in
            store.readAheadForTakeover()
            tables.closeIdle()
        }
    }

    /// Prepares each state store for space reclamation, and returns the partitions that have reclaimable
    /// space.
    private func prepareReclaiming(_ tables: StateStoreSet, disk: DiskGauge) throws(StoreError) -> [Int] {
        var unfinished: [Int] = []
        for index in 0..<tables.count {
            try unlessDamaged { () throws(StoreError) in
                if try tables[index].prepareReclaiming(disk) { unfinished.append(index) }
            }
            tables.closeIdle()
        }
        return unfinished
    }

    private func replay(
        _ unapplied: [[SealedRecord]], into tables: StateStoreSet, template: [UInt8], disk: DiskGauge
    ) throws(StoreError) {
        let recordsMax = min(configuration.applyRecordsMax, disk.isLow() ? Applier.lowDiskRecordsMax : .max)
        let workers: ParallelWork = disk.isLow() ? .serial : configuration.workers
        try workers.forEach(unapplied.indices.filter { !unapplied[$0].isEmpty }) {
            (index) throws(StoreError) in
            let records: [SealedRecord] = unapplied[index]
            var start = 0
            try unlessDamaged { () throws(StoreError) in
                while start < records.count {
                    let end = min(records.count, start + recordsMax)
                    let logBytes = try tables[index].apply(Array(records[start..<end]), template: template)
                    if disk.isLow(), logBytes > configuration.stateLogBytesMax {
                        _ = try tables[index].checkpoint(heldLogBytesMax: 0)
                    }
                    start = end
                }
            }
            tables.closeIdle()
        }
    }
}
