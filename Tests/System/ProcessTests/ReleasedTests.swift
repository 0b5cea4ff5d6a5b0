import ApusBase
import Foundation
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    /// The programs of the releases, after the upgrade steps, find their data; see Tests/Released.
    @Suite("Released programs and their data", .timeLimit(.minutes(10)))
    struct ReleasedTests {
        private static let root: URL = ReleasedFixture.folder.appending(path: "../..").standardized
        private static let operatorToken: [String: String] = ["APUS_ACCESS_TOKEN": "baseline-operator-token"]

        @Test("The table has the version and the commit of each release in the changelog")
        func tableMatchesChangelog() throws {
            let changelog = try String(contentsOf: Self.root.appending(path: "CHANGELOG.md"), encoding: .utf8)
            let recorded = changelog.matches(of: /## (\S+)\n\nCommit `(\w+)`/).map { "\($0.1) \($0.2)" }
            #expect(try ReleasedFixture.all().map { "\($0.version) \($0.commit)" } == recorded.reversed())
        }

        @Test("Data stored by a released program is fully readable", arguments: try ReleasedFixture.all())
        func releasedDataIsReadable(release: ReleasedFixture) async throws {
            let members = release.members ?? []
            try await Self.concurrently(release.directories + members) { name in
                try await release.withArchive { fixture in
                    let data = "\(fixture.directory)/\(name)"
                    var environment: [String: String] = [:]
                    if !members.contains(name) {
                        try await fixture.startNode(data: data)
                    } else if release.formatVersion >= FormatVersion.oldestWritable.rawValue {
                        try await fixture.startNode(try Self.meshOptions(), data: data)
                    } else {
                        try await Self.run(
                            "apus", ["cluster", "recover", data, "--data", fixture.dataDirectory, "--resume"])
                        try await Self.bootstrapCluster(in: fixture)
                        environment["BASELINE_RECOVERED"] = "1"
                    }
                    try await Self.check(release, in: fixture, environment: environment)
                }
            }
        }

        @Test(
            "A backup of a release restores all of its data",
            arguments: try ReleasedFixture.all().filter { $0.backups != nil })
        func releasedBackupIsRestored(release: ReleasedFixture) async throws {
            try await Self.concurrently(release.backups ?? []) { name in
                try await release.withArchive { fixture in
                    let key = ["--backup-key-file", fixture.directory + "/backup.key"]
                    var options: [String] = name.hasPrefix("encrypted") ? key : []
                    if name == "held" { options.append("--hold") }
                    try await Self.restore("base-backups/\(name)", options, in: fixture)
                    try await fixture.startNode()
                    try await Self.check(release, in: fixture)
                }
            }
        }

        @Test(
            "The deploy check names a scope whose unused work release 0.11 has left to the program",
            arguments: zip(["join", "race"], ["both", "offers"]))
        func keptWorkIsReported(kind: String, scope: String) async throws {
            let release = try ReleasedFixture.named("0.11.0")
            try await release.withArchive { fixture in
                let report = try await Self.verify(kind, of: release, in: fixture, status: 1)
                #expect(report.contains("\"\(scope)\" has kept the work of a failed or cancelled"))
                _ = try await Self.verify(kind, ["--accept", scope], of: release, in: fixture, status: 0)
            }
        }

        @Test("The deploy check names an older scope with rollbacks, even if no run has failed in it")
        func scopeWithRollbacksIsReported() async throws {
            let release = try ReleasedFixture.named("0.7.0")
            try await release.withArchive { fixture in
                let report = try await Self.verify("trip", of: release, in: fixture, status: 0)
                #expect(report.contains("\"booking\" has work with rollbacks"))
            }
        }

        /// Runs the deploy check on one kind in a release's backup, and returns its output.
        private static func verify(
            _ kind: String, _ options: [String] = [], of release: ReleasedFixture, in fixture: ProcessFixture,
            status: Int32
        ) async throws -> String {
            let program: String = try Programs.path(ReleasedFixture.program)
            let backup: String = fixture.directory + "/base-backups/on-demand"
            let arguments = ["verify", "--with", program, "--from", backup, "--kind", kind] + options
            let check = try ChildProcess(Programs.path("apus"), arguments, environment: release.environment)
            #expect(try await check.waitForExit(within: .seconds(240)) == .exited(status))
            return check.output.text
        }

        @Test("The backup of a released cluster restores all of its data into a new cluster")
        func releasedClusterBackupIsRestored() async throws {
            let release = try ReleasedFixture.named("0.8.0")
            try await release.withArchive { fixture in
                try await Self.restore("cluster-backup", in: fixture)
                try await Self.bootstrapCluster(in: fixture)
                try await Self.check(release, in: fixture)
            }
        }

        @Test("A directory of 0.8 that 0.10 has upgraded and backed up is fully readable")
        func upgradedDirectoryIsReadable() async throws {
            let release = try ReleasedFixture.named("0.8.0")
            try await ProcessFixture.with(program: ReleasedFixture.program, environment: release.environment)
            {
                fixture in
                try await ReleasedFixture.unpack("0.10.0/data.tar.gz", into: fixture.directory)
                try await fixture.startNode(data: fixture.directory + "/upgraded-node")
                try await Self.check(release, in: fixture)
            }
        }

        @Test(
            "A restore in shares that a release has begun forms a cluster with all of its data",
            arguments: [false, true])
        func releasedSharesFormACluster(stagesSecondShareAnew: Bool) async throws {
            let release = try ReleasedFixture.named("0.10.0")
            try await release.withArchive { first in
                try await release.withArchive { second in
                    var secondShare = second.directory + "/share-2"
                    if stagesSecondShareAnew {
                        let options = ["--plan", second.directory + "/restore-plan", "--share", "2"]
                        try await Self.restore("base-backups/on-demand", options, in: second)
                        secondShare = second.dataDirectory
                    }
                    try await first.startNode(try Self.meshOptions(), data: first.directory + "/share-1")
                    try await second.startNode(try Self.meshOptions(), data: secondShare)
                    try await Self.formCluster(first, second)
                    try await Self.check(release, in: first)
                }
            }
        }

        /// Restores a backup of the unpacked archive into the fixture's data directory.
        private static func restore(
            _ backup: String, _ options: [String] = [], in fixture: ProcessFixture
        ) async throws {
            let source = "\(fixture.directory)/\(backup)"
            let command: [String] = ["backup", "restore", source, "--data", fixture.dataDirectory]
            let hasChoice: Bool = options.contains("--share") || options.contains("--hold")
            try await run("apus", command + options + (hasChoice ? [] : ["--resume"]))
        }

        /// Starts the fixture's node, and makes it a cluster with the data that is staged in its directory.
        private static func bootstrapCluster(in fixture: ProcessFixture) async throws {
            try await fixture.startNode(try meshOptions())
            let bootstrap = ["cluster", "init", "--nodes", "1", "--replication-factor", "1"]
            try await run(
                "apus", bootstrap + ["--node", try await url(of: fixture)], environment: operatorToken)
        }

        private static func formCluster(_ first: ProcessFixture, _ second: ProcessFixture) async throws {
            let programs = URL(filePath: try Programs.path("apus")).deletingLastPathComponent().path
            let environment = operatorToken.merging(["PATH": "\(programs):/usr/bin:/bin"]) { $1 }
            let options = ["--nodes", "2", "--replication-factor", "2", "--voters", "1"]
            let nodes = try await [url(of: first), url(of: second)]
            let script = try ChildProcess(
                root.appending(path: "deploy/cluster-init").path, options + nodes, environment: environment)
            let exit = try await script.waitForExit(within: .seconds(240))
            try #require(exit == .exited(0), "\(script.output.text)")
        }

        private static func meshOptions() throws -> [String] {
            ["--mesh", "127.0.0.1:\(try FreePorts.take())"]
        }

        private static func url(of fixture: ProcessFixture) async throws -> String {
            "http://127.0.0.1:\(try await fixture.port())"
        }

        @discardableResult
        private static func run(
            _ name: String, _ arguments: [String], environment: [String: String] = [:]
        ) async throws -> String {
            let program = try ChildProcess(try Programs.path(name), arguments, environment: environment)
            #expect(
                try await program.waitForExit(within: .seconds(240)) == .exited(0), "\(program.output.text)")
            return program.output.text
        }

        /// Expects the program to find everything that it stored on the running node, and stops that node.
        private static func check(
            _ release: ReleasedFixture, in fixture: ProcessFixture, environment: [String: String] = [:]
        ) async throws {
            let environment: [String: String] = release.environment.merging(environment) { $1 }
            let arguments = ["check", try await url(of: fixture)]
            let output = try await run(ReleasedFixture.program, arguments, environment: environment)
            #expect(output.contains("ok: everything that was stored then is served"), "\(output)")
            #expect(try await fixture.stopNode() == .exited(0))
        }

        /// A program's check mostly waits, so the parts of an archive are checked at once.
        private static func concurrently(
            _ names: [String], _ body: @escaping @Sendable (String) async throws -> Void
        ) async throws {
            try await withThrowingDiscardingTaskGroup { group in
                for name in names { group.addTask { try await body(name) } }
            }
        }
    }
}
#endif
