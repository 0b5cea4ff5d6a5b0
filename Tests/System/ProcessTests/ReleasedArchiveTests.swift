import ApusBase
import ApusCrypto
import ApusModels
import Foundation
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    /// Unlike the checks of the released programs, this evidence cannot be edited until it passes.
    @Suite("The archives of the releases", .timeLimit(.minutes(10)))
    struct ReleasedArchiveTests {
        private static let environment: [String: String] = [
            "APUS_OPERATOR_TOKEN": ReleasedCluster.operatorToken,
            "APUS_ACCESS_TOKEN": ReleasedCluster.operatorToken,
        ]

        private static func archives() throws -> [String] {
            try ReleasedExport.files(in: ReleasedFixture.folder.path).filter { $0.hasSuffix(".tar.gz") }
        }

        @Test("No archive and no stored export has changed")
        func archivesAreUnchanged() throws {
            let folder = ReleasedFixture.folder
            let recorded = try String(contentsOf: folder.appending(path: "SHA256SUMS"), encoding: .utf8)
            let actual: [String] = try Self.archives().map { path in
                let bytes = Array(try Data(contentsOf: folder.appending(path: path)))
                return "\(HashFunction.sha256.hash(bytes).hex)  \(path)"
            }
            let differing = Set(actual).symmetricDifference(recorded.split(separator: "\n").map(String.init))
            #expect(differing.isEmpty)
        }

        @Test("Every archive has a stored export")
        func everyArchiveHasAnExport() throws {
            let expected = try ReleasedExport.all().flatMap { [$0.archive, $0.path] }
            #expect(try Self.archives() == expected.sorted())
        }

        @Test("An export may add members, but may not change or omit a value")
        func comparisonAllowsOnlyNewMembers() {
            let stored: RawJSON = ["list": [1, ["name": "a"]]]
            func differences(_ new: RawJSON) -> [String] {
                ReleasedExport.differences(from: stored, to: new, at: "file")
            }
            #expect(differences(["list": [1, ["name": "a", "new": true]], "new": 1]).isEmpty)
            #expect(differences(["list": [2, ["name": "a"]]]) == ["file.list[0] is 2 instead of 1"])
            let withNull: RawJSON = ["value": RawJSON.null]
            #expect(ReleasedExport.differences(from: withNull, to: withNull, at: "file").isEmpty)
            #expect(differences(["list": [1]]) == ["file.list has 1 elements instead of 2"])
            #expect(
                differences(["list": [1, ["new": 1]]]) == [#"file.list[1].name is missing instead of "a""#])
        }

        @Test("An archive exports the values that were stored for it", arguments: try ReleasedExport.all())
        func archiveExportsStoredValues(export: ReleasedExport) async throws {
            try await ReleasedCluster.withFixture { fixture in
                try await ReleasedFixture.unpack(export.archive, into: fixture.directory)
                try await ReleasedFixture.unpack(export.path, into: fixture.directory)
                let backup = try await Self.backup(of: export.source, in: fixture)
                let new = fixture.directory + "/new-export"
                try await Self.apus(
                    "actors", "export", "--from", backup, "--created-after", "2000-01-01", new)
                try ReleasedExport.compare(stored: fixture.directory + "/export", new: new)
            }
        }

        @Test(
            "A member of a cluster below format version 10 refuses to start, and changes no file",
            arguments: ReleasedCluster.versions)
        func stoppedMembersAreRefused(version: String) async throws {
            try await ReleasedCluster.withFixture { fixture in
                _ = try await ReleasedCluster.unpack(version, into: fixture.directory)
                let format: UInt8 = try ReleasedFixture.named(version).formatVersion
                for member in ReleasedCluster.members {
                    let data = "\(fixture.directory)/\(member)"
                    let before: [String: String] = try Self.digests(in: data)
                    let options = ["--mesh", "127.0.0.1:\(try FreePorts.take())"]
                    let node = try fixture.spawnNode(options, data: data, environment: Self.environment)
                    defer { node.send(SIGKILL) }
                    #expect(try await node.waitForExit() == .exited(1))
                    let phrases: [String] = [
                        "has format version \(format),", "release 0.11", "`apus cluster upgrade`",
                        "`apus cluster recover`",
                    ]
                    for phrase in phrases { #expect(node.output.text.contains(phrase)) }
                    #expect(try Self.digests(in: data) == before)
                }
            }
        }

        @Test(
            "The stopped members of a released cluster are recovered with every actor, message and token",
            arguments: ReleasedCluster.versions)
        func recoveredMembersKeepTheirData(version: String) async throws {
            try await ReleasedCluster.withFixture { fixture in
                let cluster = try await ReleasedCluster.unpack(version, into: fixture.directory)
                let url = try await Self.startHeldRecovery(in: fixture)
                try await Self.apus("backup", "release", "--node", url)
                try await cluster.check(at: url)
            }
        }

        /// Returns the digest of each file below `folder`, and an empty text for each folder.
        private static func digests(in folder: String) throws -> [String: String] {
            var digests: [String: String] = [:]
            for path in try FileManager.default.subpathsOfDirectory(atPath: folder) { digests[path] = "" }
            for path in try ReleasedExport.files(in: folder) {
                let bytes = Array(try Data(contentsOf: URL(filePath: "\(folder)/\(path)")))
                digests[path] = HashFunction.sha256.hash(bytes).hex
            }
            return digests
        }

        /// Returns the folder of a backup that has the data of the source.
        private static func backup(
            of source: ReleasedExport.Source, in fixture: ProcessFixture
        ) async throws -> String {
            let url: String
            switch source {
            case .backup(let folder):
                return "\(fixture.directory)/\(folder)"
            case .directory(let name):
                // The program lacks the directory's kinds, so none of its actors runs.
                try await fixture.startNode(data: "\(fixture.directory)/\(name)", environment: environment)
                _ = try await fixture.poll(HTTPClient(), "/readyz") { $0.status == 200 }
                url = "http://127.0.0.1:\(try await fixture.port())"
            case .members:
                url = try await startHeldRecovery(in: fixture)
            }
            let folder = fixture.directory + "/new-backup"
            try await apus("backup", "create", "--to", folder, "--node", url)
            return folder
        }

        /// Recovers the unpacked members into a held cluster of one node, and returns that node's URL.
        private static func startHeldRecovery(in fixture: ProcessFixture) async throws -> String {
            let members = ReleasedCluster.members.map { "\(fixture.directory)/\($0)" }
            try await apus(["cluster", "recover", "--hold", "--data", fixture.dataDirectory] + members)
            let mesh = "127.0.0.1:\(try FreePorts.take())"
            try await fixture.startNode(["--mesh", mesh], environment: environment)
            let url = "http://127.0.0.1:\(try await fixture.port())"
            try await apus("cluster", "init", "--nodes", "1", "--replication-factor", "1", "--node", url)
            _ = try await fixture.poll(HTTPClient(), "/readyz") { $0.status == 200 }
            return url
        }

        private static func apus(_ arguments: String...) async throws { try await apus(arguments) }

        private static func apus(_ arguments: [String]) async throws {
            let command = try ChildProcess(try Programs.path("apus"), arguments, environment: environment)
            let exit = try await command.waitForExit(within: .seconds(240))
            try #require(exit == .exited(0), "\(command.output.text)")
        }
    }
}
#endif
