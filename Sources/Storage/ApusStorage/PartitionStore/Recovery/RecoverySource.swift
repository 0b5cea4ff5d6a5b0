import ApusBase
import Foundation

/// A folder from which a recovery reads state stores and journal records. It is never written to.
package struct RecoverySource {
    /// Among equal copies, an earlier kind is preferred, because it is less likely to hide a lost write.
    package enum Kind: Comparable, Sendable {
        /// The result of `apus backup restore`.
        case backup
        /// A data directory that the operator has named.
        case directory
        /// Files that a node has kept in `damaged`, `set-aside` or `replaced`.
        case keptCopy
    }

    package let path: String
    package let kind: Kind
    package let identity: StoreIdentity?
    /// The partition of a folder that contains only one.
    package private(set) var onlyPartition: PartitionID?
    /// Whether the journal has an intact witness, without which a loss of its last rows is undetected.
    package private(set) var hasWitness: Bool = false
    /// The problems of the journal and the folders.
    package private(set) var faults: [String] = []
    private let ring: HashRing
    private var logs: [PartitionID: SalvagedLog] = [:]

    package init(backup path: String, ring: HashRing) {
        self.path = path
        self.ring = ring
        kind = .backup
        identity = nil
    }

    /// Reads the journal of a folder that has the layout of a data directory.
    package init(
        directory path: String, kind: Kind = .directory, identity: StoreIdentity?, ring: HashRing
    ) throws {
        self.path = path
        self.kind = kind
        self.identity = identity
        self.ring = ring
        onlyPartition = OldCopies.partition(ofCopy: path)
        var journal = try SalvagedJournal(directory: path + "/lanes/0", partitionCount: ring.partitionCount)
        let all: [PartitionID] = (0..<ring.partitionCount).map { PartitionID($0) }
        let partitions: [PartitionID] = all.filter { onlyPartition == nil || $0 == onlyPartition }
        if let partition = partitions.first(where: { isStoreAhead(of: journal, in: $0) }) {
            journal.recordLoss("the journal is older than the state store of partition \(partition.rawValue)")
        }
        hasWitness = journal.hasWitness
        faults = journal.faults
        for partition in partitions { logs[partition] = journal.logs[Int(partition.rawValue)] }
        // From format version 6, the journal always mentions each partition that has data (D102).
        let isOlderFormat: Bool = identity?.markedVersion.map { $0 < .v6 } ?? true
        if isOlderFormat { reviewAbsentPartitions(partitions, isJournalTrimmed: journal.isTrimmed) }
    }

    /// Returns whether a state store proves that the journal has lost its last rows, which may have belonged
    /// to any partition. `copies` reports the errors of an unreadable store.
    private func isStoreAhead(of journal: SalvagedJournal, in partition: PartitionID) -> Bool {
        let log: SalvagedLog = journal.logs[Int(partition.rawValue)]
        guard log.isEndCertain, log.end > .zero else { return false }
        let store = try? RawStateStore(path: home(of: partition) + "/state.db")
        guard let store, let end = store.end, end.position > log.end else { return false }
        return (try? store.hasOnlyActors(outside: partition, of: ring)) != true
    }

    private mutating func reviewAbsentPartitions(_ partitions: [PartitionID], isJournalTrimmed: Bool) {
        let absent: [PartitionID] = partitions.filter {
            logs[$0]?.end == .zero && !StoreFile.exists(home(of: $0))
        }
        guard StoreFile.exists(path + "/parts") else {
            faults.append("the folder parts is missing")
            for partition in absent { logs[partition]?.recordLostRow() }
            return
        }
        guard isJournalTrimmed, !absent.isEmpty else { return }
        let names: String = absent.prefix(8).map { StateStore.name(of: $0) }.joined(separator: ", ")
        faults.append(
            """
            parts has no folder for \(absent.count) of \(ring.partitionCount) partitions (first: \(names)); \
            below format version 6, a lost folder looks like an unused partition, so compare with a backup
            """)
    }

    private func home(of partition: PartitionID) -> String {
        path + "/parts/" + StateStore.name(of: partition)
    }

    /// Returns the size of a partition's state store, or 0 if this source has no readable one.
    package func stateStoreBytes(of partition: PartitionID) -> Int {
        let staged: String = StagedBackup(directory: path).path(of: partition)
        let file: String = kind == .backup ? staged : home(of: partition) + "/state.db"
        return (try? RawFile(path: file).byteCount) ?? 0
    }

    /// Lists the folders of the copies that the node has kept inside this directory.
    package func keptFolders() throws(StoreError) -> [String] {
        let stores: [String] = try StoreFile.fileNames(in: path + "/damaged").sorted().filter { name in
            StoreID(String(name.prefix { $0 != "." })) != nil
        }
        let copies: [String] = try OldCopies(directory: path).allCopies().filter {
            OldCopies.partition(ofCopy: $0) != nil
        }
        return stores.map { path + "/damaged/" + $0 } + copies
    }

    /// Lists the copies that the node has set aside (R212).
    package func setAsideFolders() throws(StoreError) -> [String] {
        try OldCopies(directory: path).findSetAsideCopies()
    }

    /// Lists the files of the node's uncertain tails (R270).
    package func tailPaths() throws(StoreError) -> [String] {
        try OldCopies(directory: path).tailPaths()
    }

    /// Reads a small file, or returns nil if it does not exist. Unreadable blocks are returned as zeros.
    package func readableBytes(of name: String) throws(StoreError) -> [UInt8]? {
        guard StoreFile.exists(path + "/" + name) else { return nil }
        let file = try RawFile(path: path + "/" + name)
        return try file.read(0..<file.byteCount)
    }

    /// Opens the copies of a partition: the state store with its log, and any uninstalled snapshot.
    /// - Parameter scratch: a path for a temporary file.
    func copies(of partition: PartitionID, scratch: String) throws -> [PartitionCopy] {
        if kind == .backup {
            let staged: String = StagedBackup(directory: path).path(of: partition)
            let file: String = try RepairUndo.original(of: staged, scratch: scratch)
            return [try PartitionCopy(source: self, path: file, exists: StoreFile.isPresent(file), log: nil)]
        }
        guard let log = logs[partition] else { return [] }
        let home: String = home(of: partition)
        let exists: Bool = StoreFile.exists(home) || log.end > .zero
        var own = try PartitionCopy(source: self, path: home + "/state.db", exists: exists, log: log)
        try own.ignoreStore(ifNotOf: partition, in: ring)
        let snapshots: [String] = try StoreFile.fileNames(in: path + "/incoming").sorted().filter {
            OldCopies.partition(ofCopy: $0) == partition
        }
        return try [own]
            + snapshots.map {
                try PartitionCopy(source: self, path: path + "/incoming/" + $0, exists: true, log: nil)
            }
    }
}
