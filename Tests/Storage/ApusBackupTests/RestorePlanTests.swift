import ApusBase
import ApusStorage
import ApusTransport
import Foundation
import Synchronization
import Testing

@testable import ApusBackup

@Suite("Restoring in shares", .timeLimit(.minutes(5)))
struct RestorePlanTests {
    private static let json: String = """
        {"continuous":{"time":9,"timeline":"a.b"},"ends":{"1":{"hash":5,"position":4}},"isOnHold":false,\
        "manifest":{"cluster":"00000000-0000-0001-0000-000000000002","format":2,"partitions":2,"parts":[],\
        "release":"r","seed":"00000000-0000-0003-0000-000000000004"},"name":"n","repairs":{"0":"AA=="},\
        "shareCount":2}
        """

    /// Returns a history with one record in each partition, and its newest restore point.
    private func backedUp() async throws -> (history: BackupHistory, point: RestorePoint) {
        let history = try await BackupHistory()
        for partition in BackupHistory.partitions {
            history.advance(seconds: 1)
            try await history.write(partition)
        }
        history.advance(seconds: 1)
        try await history.ship()
        return (history, try await BackupFolder(store: history.folder).restorePoint(at: nil, of: nil))
    }

    @Test("The plan's format is stable, and any change to its file is detected")
    func formatIsStable() throws {
        let bytes: [UInt8] = Array("apus-restore-plan 1 28c93aefe7f5698b\n\(Self.json)".utf8)
        let plan: RestorePlan = try RestorePlan.decode(bytes, path: "plan")
        #expect(try RestorePlan(plan.contents).encoded() == bytes)
        for index in bytes.indices {
            var changed: [UInt8] = bytes
            changed[index] ^= 1
            #expect(throws: OperatorFailure.self) { try RestorePlan.decode(changed, path: "plan") }
        }
    }

    @Test("R24: each share has exactly its partitions as planned, with the hold, and starts no single node")
    func sharesFollowPlan() async throws {
        let (history, point) = try await backedUp()
        let data: String = history.directory + "/share"
        let plan: RestorePlan = try await point.plan(shareCount: 3, .hold, scratch: data).plan
        let planned: [[UInt64]] = history.model
        history.advance(seconds: 1)
        try await history.write(0)
        try await history.ship()
        let staged = StagedBackup(directory: data)
        for (number, partitions) in [(1, [0, 3]), (2, [1]), (3, [2])] {
            let share: RestoreShare = try #require(plan.share(number))
            try await plan.stage(share, from: point.folder, into: data)
            #expect(try staged.origin()?.share == share)
            let ring: String = try String(contentsOfFile: data + "/restore/ring", encoding: .utf8)
            #expect(ring.hasSuffix(" \(plan.manifest.cluster) \(share.plan) \(number) 3\n"))
            let present = BackupHistory.partitions.filter {
                StoreFile.exists(staged.path(of: PartitionID($0)))
            }
            #expect(present == partitions)
            for partition in partitions {
                let store = try StateStoreCopy(path: staged.path(of: PartitionID(partition)))
                let records: [StoredItem] = try store.items(of: .partition, space: .call)
                #expect(try records.map { try TurnOperation.itemNumber($0.id) } == planned[partition])
                #expect(try store.items(of: .partition, space: .hold).count == 1)
            }
        }
        var single = StoreConfiguration(directory: data)
        single.adoptStoredPartitionCount()
        let error = #expect(throws: StoreError.self) { _ = try PartitionStore.open(single) }
        #expect("\(error as Any)".contains("has only share 3 of 3"))
        #expect(throws: StoreError.self) { _ = try RecoverySources([data]) { _ in nil } }
    }

    @Test("A share names a missing key, and does not report lost data")
    func shareNamesMissingKey() async throws {
        let (history, point) = try await backedUp()
        let data: String = history.directory + "/share"
        let plan: RestorePlan = try await point.plan(shareCount: 2, .resume, scratch: data).plan
        let share: RestoreShare = try #require(plan.share(1))
        let encrypted = MemoryBackupStore()
        func withKey(_ byte: UInt8) throws -> EncryptedStore {
            let file: String = history.directory + "/key"
            try StoreFile.replace(file, with: Array(repeating: byte, count: 32))
            return try EncryptedStore(encrypted, keyFile: file)
        }
        let store: EncryptedStore = try withKey(1)
        for (name, file) in history.folder.files.withLock({ $0 }) {
            try await store.write(file.bytes, to: name)
        }
        for mistake in [encrypted, try withKey(2)] as [any BackupStore] {
            let error = await #expect(throws: OperatorFailure.self) {
                try await plan.stage(share, from: BackupFolder(store: mistake), into: data)
            }
            #expect("\(error as Any)".contains("are encrypted"))
        }
        try await plan.stage(share, from: BackupFolder(store: store), into: data)
    }

    @Test("A node explains a directory in which only a plan was written")
    func plannedDirectoryNamesShares() async throws {
        let (history, point) = try await backedUp()
        let data: String = history.directory + "/share"
        _ = try await point.plan(shareCount: 2, .resume, scratch: data)
        let error = #expect(throws: StoreError.self) { try StagedBackup(directory: data).origin() }
        #expect("\(error as Any)".contains("--share"))
    }

    @Test("R24: a share is not staged if the backup has lost planned records")
    func changedBackupIsRejected() async throws {
        let (history, point) = try await backedUp()
        let data: String = history.directory + "/share"
        let plan: RestorePlan = try await point.plan(shareCount: 2, .resume, scratch: data).plan
        for name in history.folder.names where name.hasSuffix(".log") { history.folder.delete(name) }
        let share: RestoreShare = try #require(plan.share(1))
        await #expect(throws: OperatorFailure.self) {
            try await plan.stage(share, from: point.folder, into: data)
        }
        #expect(throws: StoreError.self) { try StagedBackup(directory: data).origin() }
    }
}
