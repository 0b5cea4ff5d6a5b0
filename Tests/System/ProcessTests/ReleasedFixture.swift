import Foundation
import TestSupport
import Testing

/// A row of `Tests/Released/releases.json`. The README of that folder describes the columns.
struct ReleasedFixture: Decodable, CustomTestStringConvertible {
    static let folder: URL = URL(filePath: #filePath).appending(path: "../../../Released").standardized
    static let program: String = "StoredData"

    let version: String
    let commit: String
    let formatVersion: UInt8
    let directories: [String]
    let members: [String]?
    let backups: [String]?

    /// Selects the release's program in the target `StoredData`.
    var environment: [String: String] { ["BASELINE_RELEASE": version] }

    var testDescription: String { version }

    static func all() throws -> [ReleasedFixture] {
        let table = try Data(contentsOf: folder.appending(path: "releases.json"))
        return try JSONDecoder().decode([ReleasedFixture].self, from: table)
    }

    static func named(_ version: String) throws -> ReleasedFixture {
        try #require(try all().first { $0.version == version })
    }

    /// Extracts an archive of `Tests/Released`.
    static func unpack(_ name: String, into directory: String) async throws {
        let tar = try ChildProcess("/bin/tar", ["-xzf", folder.appending(path: name).path, "-C", directory])
        try #require(try await tar.waitForExit() == .exited(0), "\(tar.output.text)")
    }

    /// Runs `body` with a fixture that serves the release's program, and has a fresh copy of its archive.
    func withArchive(_ body: (ProcessFixture) async throws -> Void) async throws {
        try await ProcessFixture.with(program: Self.program, environment: environment) { fixture in
            try await Self.unpack("\(version)/data.tar.gz", into: fixture.directory)
            try await body(fixture)
        }
    }
}
