import ApusBase
import ApusTransport
import Foundation
import Synchronization
import Testing

@testable import ApusBackup

/// A folder whose job is interrupted after some deletions.
private final class InterruptedStore: BackupStore {
    let location: String = "memory"
    private let base: MemoryBackupStore
    private let deletionsLeft: Mutex<Int>

    init(_ base: MemoryBackupStore, afterDeletions count: Int) {
        self.base = base
        deletionsLeft = Mutex(count)
    }

    func create() {}
    func sync(_ directory: String) {}
    func write(_ bytes: [UInt8], to name: String) { base.write(bytes, to: name) }
    func list(_ directory: String) -> [String: StoredFile] { base.list(directory) }
    func attributes(of name: String) -> StoredFile? { base.attributes(of: name) }

    func read(_ name: String, range: Range<Int>?) throws(OperatorFailure) -> [UInt8]? {
        try base.read(name, range: range)
    }

    func delete(_ name: String) throws(OperatorFailure) {
        let isRunning: Bool = deletionsLeft.withLock { count in
            count -= 1
            return count >= 0
        }
        guard isRunning else { throw .ended("interrupted") }
        base.delete(name)
    }
}

/// A backup folder, and a model of the data in its backups.
private struct Site {
    /// The writes in each partition's log. Each write has a unique number, which also serves as the hash.
    typealias Logs = [[Int]]

    struct Backup {
        var name: String
        var logs: Logs
        var isComplete: Bool

        /// Whether a log is longer than in `newest`, or equally long and different.
        func showsChange(missingFrom newest: Backup) -> Bool {
            zip(logs, newest.logs).contains { $0.count > $1.count || ($0.count == $1.count && $0 != $1) }
        }
    }

    static let timeline: String = "c.1"

    let store: MemoryBackupStore = MemoryBackupStore()
    private var saved: [Backup] = []
    var folder: BackupFolder { BackupFolder(store: store) }
    /// The backups in the folder, oldest first.
    var backups: [Backup] { saved.filter { store.attributes(of: $0.name + ".json") != nil } }

    @discardableResult
    func copy(_ logs: Logs) -> [BackupManifest.Part] {
        let parts: [BackupManifest.Part] = logs.enumerated().compactMap { partition, log in
            log.last.map {
                .init(partition: UInt32(partition), position: UInt64(log.count), hash: "\($0)", bytes: 1)
            }
        }
        for part in parts { store.write([0], to: "parts/" + part.mainFile) }
        return parts
    }

    /// Saves a backup. An `unavailable` partition gets the data of the previous backup.
    @discardableResult
    mutating func save(_ logs: Logs, unavailable: Int? = nil, of writer: String = timeline) throws -> Backup {
        let name: String = "\(2000 + saved.count)-01-01T00-00-00Z"
        var backup = Backup(name: name, logs: logs, isComplete: unavailable == nil)
        if let unavailable { backup.logs[unavailable] = backups.last?.logs[unavailable] ?? [] }
        let manifest = BackupManifest(
            release: "", cluster: "c", partitions: logs.count, seed: "", parts: copy(backup.logs),
            unavailable: unavailable.map { [UInt32($0)] }, timeline: writer)
        store.write(try Array(JSONEncoder().encode(manifest)), to: name + ".json")
        saved.append(backup)
        return backup
    }

    /// Applies `--keep` after the last backup, and returns the backups that the command names as kept.
    func prune(
        keeping count: Int, predecessors: [String] = [], deletionsMax: Int = .max
    ) async throws -> [String] {
        let names: [String] = backups.map(\.name)
        let folder = BackupFolder(store: InterruptedStore(store, afterDeletions: deletionsMax))
        var retention = BackupRetention(in: folder, of: Self.timeline)
        retention.newBackup = .init(name: try #require(names.last), earlierNames: Set(names.dropLast()))
        retention.ownership = BackupOwnership(writer: Self.timeline, predecessors: predecessors)
        return try await retention.prune(toNewest: count).divergentBackups
    }
}

@Suite("The expiry of on-demand backups", .timeLimit(.minutes(5)))
struct BackupExpiryTests {
    private enum Event: CaseIterable {
        case writes, completeJob, partialJob, failedJob, interruptedJob, copy, revert
    }

    @Test(
        "D312: a backup expires only after N later complete ones that lack none of its changes",
        arguments: 1...40)
    func generatedJobsFollowTheRule(seed: Int) async throws {
        var random = SplitMix64(seed: UInt64(seed))
        let count = Int.random(in: 1...3, using: &random)
        // Every fourth deployment has no copies, so its jobs must always succeed.
        let hasCopies: Bool = !seed.isMultiple(of: 4)
        var site = Site()
        var directories: [Site.Logs] = [[[], [], []]]
        for step in 1...60 {
            let index = Int.random(in: directories.indices, using: &random)
            let partition = Int.random(in: 0..<3, using: &random)
            switch try #require((Event.allCases + [.writes, .completeJob]).randomElement(using: &random)) {
            case .writes: directories[index][partition].append(step)
            case .copy: if hasCopies { directories.append(directories[index]) }
            case .revert:
                directories[index] = directories[Int.random(in: directories.indices, using: &random)]
            case .failedJob: site.copy(directories[index])
            case .partialJob: try site.save(directories[index], unavailable: partition)
            case .interruptedJob:
                try site.save(directories[index])
                let before: [Site.Backup] = site.backups
                _ = try? await site.prune(keeping: count, deletionsMax: Int.random(in: 0...2, using: &random))
                try await expectSafeExpiry(in: site, of: before, keeping: count)
            case .completeJob:
                let newest: Site.Backup = try site.save(directories[index])
                let before: [Site.Backup] = site.backups
                let named: [String] = try await site.prune(keeping: count)
                try await expectSafeExpiry(in: site, of: before, keeping: count)
                #expect(named == before.filter { $0.showsChange(missingFrom: newest) }.map(\.name))
                #expect(hasCopies || named.isEmpty)
                let others: [Site.Backup] = site.backups.filter { !named.contains($0.name) }
                #expect(others.dropFirst().count(where: \.isComplete) < count, "a backup is overdue")
            }
        }
    }

    private func expectSafeExpiry(in site: Site, of before: [Site.Backup], keeping count: Int) async throws {
        let newest: Site.Backup = try #require(before.last)
        let remaining: [Site.Backup] = site.backups
        for expired in before where !remaining.contains(where: { $0.name == expired.name }) {
            #expect(remaining.count { $0.isComplete && $0.name > expired.name } >= count)
            #expect(!expired.showsChange(missingFrom: newest))
        }
        let needed: [String] = try await site.folder.backups().flatMap { try $0.manifest.get().files }
        #expect(Set(needed).isSubset(of: site.store.list("parts").keys))
    }

    @Test("D312: a backup that has lost a file does not count as complete")
    func backupWithoutItsFilesDoesNotCount() async throws {
        var site = Site()
        for logs in [[[1]], [[1, 2]], [[1, 2, 3]]] { try site.save(logs) }
        site.store.delete("parts/0-2-2.db")
        #expect(try await site.prune(keeping: 2) == [])
        #expect(site.backups.count == 3)

        site.store.delete("parts/0-3-3.db")
        await #expect(throws: OperatorFailure.self) { try await site.prune(keeping: 1) }
        #expect(site.backups.count == 3)
    }

    @Test("An actor's saved copy expires with the last backup from before it")
    func savedCopyExpiresWithBackups() async throws {
        var site = Site()
        let savedAtMillis: UInt64 = try #require(RestorePoint.parseTime("2001-06-01")) / 1_000
        site.store.write([0], to: "replaced/ab-\(savedAtMillis)_\(Site.timeline).actor")
        for logs in [[[1]], [[1, 2]], [[1, 2, 3]]] { try site.save(logs) }
        #expect(try await site.prune(keeping: 2) == [])
        #expect(site.store.list("replaced").count == 1)
        #expect(try await site.prune(keeping: 1) == [])
        #expect(site.store.list("replaced").isEmpty)
    }

    @Test("The backups of a predecessor expire although they have later changes")
    func predecessorExpiresAfterRestore() async throws {
        var site = Site()
        try site.save([[1, 2, 3]], of: "c.0")
        let restored: Site.Backup = try site.save([[1]])
        #expect(try await site.prune(keeping: 1, predecessors: ["c.0"]) == [])
        #expect(site.backups.map(\.name) == [restored.name])
    }
}
