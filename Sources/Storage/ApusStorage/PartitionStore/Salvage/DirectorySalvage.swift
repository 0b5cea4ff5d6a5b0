import ApusBase
import Foundation

/// Salvages the partitions of a stopped node's data directory, without changing it. The caller must hold the
/// directory's lock.
package struct DirectorySalvage {
    /// Problems that `PartitionLosses` does not describe.
    package private(set) var warnings: [String] = []
    private let directory: String
    private let ring: HashRing
    private let version: FormatVersion?
    private var journal: SalvagedJournal

    /// Reads the journal.
    /// - Parameter version: the directory's format version, if it is known.
    package init(directory: String, ring: HashRing, version: FormatVersion?) throws {
        self.directory = directory
        self.ring = ring
        self.version = version
        journal = try SalvagedJournal(directory: directory + "/lanes/0", partitionCount: ring.partitionCount)
        if let number = journal.logs.indices.first(where: isStoreAheadOfJournal) {
            journal.recordLoss("the journal is older than the state store of partition \(number)")
        }
        warnings = journal.faults
        // From format version 6, the journal always mentions each partition that has data (D102).
        let mentionsAllPartitions: Bool = !journal.isTrimmed || version.map { $0 >= .v6 } == true
        if !mentionsAllPartitions { warnOfAbsentPartitions() }
    }

    /// Returns whether a state store proves that the journal has lost its last rows, which may have belonged
    /// to any partition. `salvage` reports the errors of an unreadable store.
    private func isStoreAheadOfJournal(_ number: Int) -> Bool {
        let log: SalvagedLog = journal.logs[number]
        guard log.isEndCertain, log.end > .zero else { return false }
        let store = try? RawStateStore(path: home(of: PartitionID(number)) + "/state.db")
        guard let store, let end = store.end, end.position > log.end else { return false }
        return (try? store.hasOnlyActors(outside: PartitionID(number), of: ring)) != true
    }

    private mutating func warnOfAbsentPartitions() {
        let absent: [Int] = journal.logs.indices.filter {
            journal.logs[$0].end == .zero && !StoreFile.exists(home(of: PartitionID($0)))
        }
        guard !absent.isEmpty else { return }
        let names: String = absent.prefix(8).map { StateStore.name(of: PartitionID($0)) }.joined(
            separator: ", ")
        warnings.append(
            """
            \(directory)/parts has no folder for \(absent.count) of \(journal.logs.count) partitions \
            (first: \(names)); below format version 6, a lost folder looks like an unused partition, so \
            compare with a backup
            """)
    }

    /// Reads a small file. Unreadable blocks are returned as zeros.
    package static func readableBytes(of path: String) throws(StoreError) -> [UInt8] {
        let file = try RawFile(path: path)
        return try file.read(0..<file.byteCount)
    }

    private func home(of partition: PartitionID) -> String {
        directory + "/parts/" + StateStore.name(of: partition)
    }

    /// Returns the last position that the partition's state store or the journal mentions.
    package func lastPosition(of partition: PartitionID) throws -> LogPosition {
        let applied: LogEnd? = try RawStateStore(path: home(of: partition) + "/state.db").end
        return max(applied?.position ?? .zero, journal.logs[Int(partition.rawValue)].end)
    }

    /// Writes a new state store at `target`, unless there is no trace of the partition.
    /// - Parameters:
    ///   - backup: the path of an intact, older copy of the partition, which fills the gaps if it exists.
    ///   - isInSync: whether the directory had all acknowledged records before the damage.
    ///   - keepsDoubtful: whether to keep what is readable of damaged actors, even on pages that fail their
    ///     checksum.
    package mutating func salvage(
        _ partition: PartitionID, into target: String, backup: String? = nil, isInSync: Bool = true,
        keepsDoubtful: Bool = false
    ) throws -> PartitionLosses {
        let home: String = home(of: partition)
        var log: SalvagedLog = journal.logs[Int(partition.rawValue)]
        if !isInSync { log.recordLostRow() }
        let backupPath: String? = backup.flatMap { StoreFile.exists($0) ? $0 : nil }
        guard StoreFile.exists(home) || log.end > .zero || backupPath != nil else {
            var losses = PartitionLosses()
            losses.mayLackUnnamedActors = !log.isEndCertain
            return losses
        }
        defer { try? StoreFile.remove(target + "-wal") }
        do {
            var salvage = try PartitionSalvage(
                path: home + "/state.db", log: log, backup: backupPath, version: version, targetPath: target)
            let isIgnored: Bool = try salvage.ignoreStore(ifNotOf: partition, in: ring)
            if isIgnored {
                warnings.append("ignored \(home), whose actors belong to another partition or deployment")
            }
            let note: String = "some state stores predate page checksums, so their values cannot be verified"
            if salvage.isUnverifiable, !warnings.contains(note) { warnings.append(note) }
            return try salvage.run(keepsDoubtful: keepsDoubtful)
        } catch let error as SQLiteError {
            throw StoreError(error, what: target, path: target)
        }
    }
}
