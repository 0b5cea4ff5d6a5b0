import ApusStorage
import Foundation
import Testing

@testable import ApusBackup

@Suite("The backups that belong to a deployment")
struct BackupOwnershipTests {
    private func backup(
        _ time: String, id: String? = nil, after previous: [String] = [], of timeline: String? = "c.2"
    ) -> SavedBackup {
        let manifest = BackupManifest(
            release: "", cluster: "c", partitions: 1, seed: "", parts: [], timeline: timeline,
            id: id.map(BackupID.init(session:)), previousIDs: previous.map(BackupID.init(session:)))
        return SavedBackup(name: "2027-01-01T00-\(time)Z", manifest: manifest)
    }

    private func relations(of backups: [SavedBackup], _ lineage: BackupLineage) -> [BackupOwnership.Relation?]
    {
        let found = BackupOwnership(writer: "c.2", lineages: [lineage]).relations(of: backups)
        return backups.map { found[$0.name] }
    }

    @Test("D311: a lineage covers only the backups that its directory wrote before its adoption")
    func lineageCoversOnlyProvenBackups() throws {
        let golden: String = """
            {"adoption":{"at":1798761660,"timeline":"c.1"},"ids":"AQIDBAUGBwgJ",\
            "upgrade":{"existsSince":1798761610,"lastBackupAt":1798761641}}
            """
        let lineage = try JSONDecoder().decode(BackupLineage.self, from: Data(golden.utf8))
        #expect(lineage.backupIDs == [BackupID(bytes: Data(1...8))])
        let backups: [SavedBackup] = [
            backup("00-40", of: nil), backup("00-50", of: "c.1"), backup("00-55", id: "original", of: "c.1"),
            backup("01-10", of: "c.1"),
        ]
        #expect(relations(of: backups, lineage) == [.other, .takenOver, .unrecorded, .other])
    }

    @Test("D314: a new node recognizes the backups from before it joined, but not those of a copy")
    func recordedBackupLeadsToEarlierOnes() {
        let backups: [SavedBackup] = [
            backup("00-01"), backup("00-02", id: "a"), backup("00-03", id: "b", after: ["a"]),
            backup("00-04", id: "copy", after: ["b"]), backup("00-05", id: "c", after: ["b"]),
        ]
        let lineage = BackupLineage(ids: BackupID(session: "c").bytes)
        #expect(relations(of: backups, lineage) == [.own, .own, .own, .unrecorded, .own])
        let own: [SavedBackup] = BackupOwnership(writer: "c.2", lineages: [lineage]).ownBackups(
            among: backups)
        #expect(BackupOwnership.previousIDs(after: own) == [BackupID(session: "c")])
    }

    @Test("A directory keeps a bounded number of IDs, and claims none that it could not store")
    func recordIsBoundedAndDurable() throws {
        let directory: String = NSTemporaryDirectory() + "apus-lineage-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let id = BackupID(session: "new")
        #expect(BackupLineage.record(id, in: directory).ids == Data())

        try StoreFile.createDirectory(directory)
        let full = BackupLineage(ids: Data(count: BackupLineage.idCountMax * BackupID.byteCount))
        try StoreFile.replace(directory + "/backup-lineage", with: Array(JSONEncoder().encode(full)))
        let recorded: BackupLineage = BackupLineage.record(id, in: directory)
        #expect(
            recorded.ids?.count == full.ids?.count && recorded.ids?.suffix(BackupID.byteCount) == id.bytes)
        #expect(try BackupLineage.load(from: directory) == recorded)
    }
}
