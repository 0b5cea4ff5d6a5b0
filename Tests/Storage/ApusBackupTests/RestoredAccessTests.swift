import ApusBase
import ApusProtocol
import Foundation
import Testing

@testable import ApusBackup

@Suite("The access tokens of a restore")
struct RestoredAccessTests {
    private let store: MemoryBackupStore = MemoryBackupStore()

    /// Saves a backup with one token for each letter. A digit is the time of one subject's revocation.
    private func save(_ entries: String, in year: Int, of timeline: String = "c.1") throws {
        var table = AccessTable()
        for entry in entries {
            let revokedAt: Int? = entry.wholeNumberValue
            let byte: UInt8 = revokedAt == nil ? try #require(entry.asciiValue) : 0
            table.add(
                AccessGrant(
                    digest: Array(repeating: byte, count: AccessGrant.digestBytes), name: String(entry),
                    scopes: revokedAt == nil ? .call : [],
                    createdAt: Timestamp(rawValue: UInt64(revokedAt ?? 0))))
        }
        let manifest = BackupManifest(
            release: "", cluster: String(timeline.prefix(1)), partitions: 1, seed: "", parts: [],
            accessTokens: Data(table.encoded()), timeline: timeline)
        store.write(try Array(JSONEncoder().encode(manifest)), to: "\(year)-01-01T00-00-00Z.json")
    }

    private func restore(_ year: Int) async throws -> (entries: String, warnings: String) {
        let point = try await BackupFolder(store: store).restorePoint(named: "\(year)-01-01T00-00-00Z")
        let access: RestoredAccess = try await point.restoredAccess()
        return (try #require(access.table).grants.map(\.name).joined(), access.warnings.joined())
    }

    @Test("D313: a restore keeps later revocations, and adds no later token")
    func laterRevocationsAreKept() async throws {
        try save("a", in: 2000)
        try save("1abc", in: 2001)
        try save("2acx", in: 2002)
        #expect(try await restore(2001).entries == "2ac")
        #expect(try await restore(2001).warnings.hasSuffix(": b"))
        #expect(try await restore(2002) == ("2acx", ""))

        // A reverted disk has brought the token back.
        try save("1abc", in: 2003)
        #expect(try await restore(2001).entries == "2ac")
    }

    @Test("D313: the revocations of a successor count, unlike those of a running copy or another cluster")
    func onlySuccessorsRevoke() async throws {
        try save("ab", in: 2000)
        try save("", in: 2001, of: "c.copy")
        try save("ab", in: 2002)
        try save("", in: 2003, of: "c.copy")
        try save("", in: 2004, of: "d.1")
        #expect(try await restore(2000) == ("ab", ""))
        try save("a", in: 2005, of: "c.2")
        #expect(try await restore(2000).entries == "a")
        #expect(try await restore(2002).entries == "a")
    }

    @Test("An unreadable later backup is reported, and does not prevent a restore")
    func damagedBackupIsReported() async throws {
        try save("a", in: 2001)
        for year in [2000, 2002] { store.write([0], to: "\(year)-01-01T00-00-00Z.json") }
        let (entries, warnings) = try await restore(2001)
        #expect(entries == "a" && warnings.contains("2002") && !warnings.contains("2000"))
    }
}
