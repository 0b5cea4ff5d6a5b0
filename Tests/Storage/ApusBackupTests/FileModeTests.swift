import ApusClient
import Foundation
import TestSupport
import Testing

@testable import ApusBackup

@Suite("File permissions", .timeLimit(.minutes(3)))
final class FileModeTests {
    private let scratch = NSTemporaryDirectory() + "apus-modes-\(UUID())"

    init() throws {
        try FileManager.default.createDirectory(atPath: scratch, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: scratch) }

    private func exposedPaths(in name: String) throws -> [String] {
        try fileModes(below: "\(scratch)/\(name)").filter { $0.value & 0o007 != 0 }.keys.sorted()
    }

    @Test("Other users get no permissions in a data directory, its continuous backup or a restored copy")
    func otherUsersGetNoPermissions() async throws {
        let folder = BackupFolder(path: scratch + "/volume/backups")
        try await Notebook.serve(scratch + "/data", backingUpTo: folder) { (client) async throws in
            try await client.note("a").write("secret")
            #expect(try exposedPaths(in: "data") == [])
        }
        try await folder.restorePoint(at: nil, of: nil).restore(into: scratch + "/restored", .resume)
        #expect(try exposedPaths(in: "restored") == [])
        try await Notebook.serve(scratch + "/restored") { (client) async throws in
            #expect(try await client.note("a").read() == "secret")
        }
        for name in ["data", "volume", "restored"] {
            #expect(try exposedPaths(in: name) == [], "\(name)")
        }
    }

    @Test("An existing directory keeps its permissions")
    func existingDirectoryKeepsItsPermissions() async throws {
        for name in ["data", "backups"] {
            try FileManager.default.createDirectory(
                atPath: "\(scratch)/\(name)", withIntermediateDirectories: false,
                attributes: [.posixPermissions: 0o755])
        }
        let folder = BackupFolder(path: scratch + "/backups")
        try await Notebook.serve(scratch + "/data", backingUpTo: folder) { (client) async throws in
            try await client.note("a").write("secret")
        }
        for name in ["data", "backups"] {
            #expect(try fileModes(below: "\(scratch)/\(name)")["."] == 0o755)
            #expect(try exposedPaths(in: name) == ["."])
        }
    }
}
