import Foundation
import Testing

@testable import ApusStorage

@Suite("A log whose first commit was torn")
struct TornLogTests {
    /// SQLite reuses a write-ahead log whose first commit is torn. Unless the log is truncated, the torn
    /// frames would follow the new commits and look like a synced commit that was lost (D15).
    @Test("A torn log is truncated at startup")
    func tornLogIsTruncatedAtStartup() throws {
        let place = NSTemporaryDirectory() + "apus-torn-\(UUID())"
        try FileManager.default.createDirectory(atPath: place, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: place) }
        let path = place + "/journal.db"
        try JournalDatabase.create(path: path)
        do {
            let connection = try Connection(path: path, create: false)
            try connection.keepLogOnClose()
            // Write a transaction of several frames, so that corrupting the first frame leaves the commit
            // frame intact.
            try connection.execute("INSERT INTO log VALUES (1, zeroblob(20000))")
        }
        let file = try #require(FileHandle(forUpdatingAtPath: path + "-wal"))
        try file.seek(toOffset: 100)
        try file.write(contentsOf: [UInt8](repeating: 9, count: 100))
        try file.close()
        let torn = WALScan(Array(try Data(contentsOf: URL(filePath: path + "-wal"))))
        #expect(torn.validFrameCount == 0 && torn.trailingCommitCount == 1 && !torn.losesCommits)

        let journal = try JournalDatabase(path: path, pagesMax: nil, logStep: 0)
        try journal.truncateWAL()
        #expect(try Data(contentsOf: URL(filePath: path + "-wal")).isEmpty)
        try journal.append([1], sequence: 1, deletingThrough: nil)
        let next = WALScan(Array(try Data(contentsOf: URL(filePath: path + "-wal"))))
        #expect(next.validFrameCount > 0 && next.trailingCommitCount == 0)
    }
}
