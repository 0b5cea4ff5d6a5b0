import ApusBase

/// One source's state store and journal records of a partition. Either may be damaged or missing.
struct PartitionCopy {
    let source: RecoverySource
    let path: String
    /// Nil for a backup or a snapshot.
    let log: SalvagedLog?
    /// Nil if the source has no trace of the partition.
    private(set) var store: RawStateStore?
    private(set) var isMisplaced: Bool = false

    init(source: RecoverySource, path: String, exists: Bool, log: SalvagedLog?) throws {
        self.source = source
        self.path = path
        self.log = log
        store = exists ? try RawStateStore(path: path) : nil
    }

    /// Whether the store's pages may be from different times, or from a time that no record reveals.
    var isMixed: Bool {
        guard let store else { return false }
        if store.isMixed { return true }
        return store.end == nil && log?.hasLostRows != false
    }

    /// Ignores the state store if it belongs to another partition or deployment.
    mutating func ignoreStore(ifNotOf partition: PartitionID, in ring: HashRing) throws {
        guard let end = store?.end, log?.chain(through: end).isEmpty == true else { return }
        isMisplaced = try store?.hasOnlyActors(outside: partition, of: ring) == true
        if isMisplaced { store?.ignoreContents() }
    }

    /// Copies the state store's files to `target`, and opens the copy.
    /// - Throws: `.damaged` unless the store is intact.
    func openVerifiedCopy(at target: String) throws(StoreError) -> StateFile {
        if DamageMarker.torn.exists(in: StoreFile.parent(of: path)) {
            throw .damaged(what: path, detail: DamageMarker.tornDetail)
        }
        for suffix in ["", "-wal"] { try RawFile(path: path + suffix).copy(to: target + suffix) }
        let file = try StateFile(path: target, what: path, ledger: PageLedger(savedBeside: path))
        guard file.appliedEnd == store?.end, !isMixed else {
            throw .damaged(what: path, detail: "its write-ahead log does not continue the file")
        }
        try file.checkIntegrity()
        return file
    }
}
