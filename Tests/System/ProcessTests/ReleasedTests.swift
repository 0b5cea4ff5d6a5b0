import Foundation
import TestSupport
import Testing

extension ProcessTests {
    /// Programs written against a release still compile unchanged and find their data; see Tests/Released.
    @Suite("Released programs and their data", .timeLimit(.minutes(10)))
    struct ReleasedTests {
        /// The commit of each release, and the target that builds its program.
        private static let releases =
            [
                (commit: "6164b99", program: "ReleasedProgram"),
                (commit: "36ae3b2", program: "SecondReleasedProgram"),
            ]
            + linuxReleases

        #if os(Linux)
        private static let linuxReleases =
            [
                (commit: "c61d97e8", program: "ThirdReleasedProgram"),
                (commit: "63f6237f", program: "FourthReleasedProgram"),
                (commit: "ba50a294", program: "FifthReleasedProgram"),
            ]
            + releasesWithBackups

        private static let releasesWithBackups =
            [(commit: "159cfec6", program: "SixthReleasedProgram")] + releasesWithStoppedData

        private static let releasesWithStoppedData = [
            (commit: "3a5252ae", program: "SeventhReleasedProgram"),
            (commit: "c232a75f", program: "EighthReleasedProgram"),
        ]

        /// The check of this release mostly waits, so its tests check several directories at once.
        private static let ninthRelease: (commit: String, program: String) = (
            "dae720f8", "NinthReleasedProgram"
        )
        private static let programs: [String] = releases.map(\.program) + [ninthRelease.program]
        #else
        private static let linuxReleases: [(commit: String, program: String)] = []
        private static let programs: [String] = releases.map(\.program)
        #endif

        /// The environment of each deploy that fills the data, as the program's header describes.
        private static func fillingDeploys(of program: String) -> [[String: String]] {
            switch program {
            case "FourthReleasedProgram", "NinthReleasedProgram":
                [["BASELINE_DEPLOY": "1"], ["BASELINE_DEPLOY": "2"]]
            case "FifthReleasedProgram":
                [["BASELINE_DEPLOY": "1", "APUS_SHARDS": "1"], ["APUS_SHARDS": "1"]]
            case "SixthReleasedProgram", "SeventhReleasedProgram", "EighthReleasedProgram":
                [["BASELINE_DEPLOY": "1"]]
            default: [[:]]
            }
        }

        /// Extracts an archive of `Tests/Released`.
        static func unpack(_ name: String, into directory: String) async throws {
            let archive = URL(filePath: #filePath).appending(path: "../../../Released/\(name)").standardized
            let tar = try ChildProcess("/bin/tar", ["-xzf", archive.path, "-C", directory])
            try #require(try await tar.waitForExit() == .exited(0), "\(tar.output.text)")
        }

        private static func run(
            _ name: String, _ arguments: [String], environment: [String: String] = [:]
        ) async throws -> String {
            let program = try ChildProcess(try Programs.path(name), arguments, environment: environment)
            #expect(
                try await program.waitForExit(within: .seconds(240)) == .exited(0), "\(program.output.text)")
            return program.output.text
        }

        /// Serves a data directory, and expects the program to find everything that it stored.
        private static func check(
            _ data: String, with program: String, in fixture: ProcessFixture
        ) async throws {
            try await fixture.startNode(data: data)
            try await checkRunningNode(with: program, in: fixture)
        }

        private static func checkRunningNode(with program: String, in fixture: ProcessFixture) async throws {
            let url = "http://127.0.0.1:\(try await fixture.port())"
            let output = try await run(program, ["check", url])
            #expect(output.contains("ok: everything that was stored then is served"), "\(output)")
            #expect(try await fixture.stopNode() == .exited(0))
        }

        @Test("Data stored by a released program is fully readable", arguments: releases)
        func releasedDataIsReadable(commit: String, program: String) async throws {
            try await ProcessFixture.with(program: program) { fixture in
                try await Self.unpack("\(commit)/data.tar.gz", into: fixture.directory)
                try await Self.check(fixture.directory + "/base-data", with: program, in: fixture)
            }
        }

        #if os(Linux)
        @Test(
            "The data of a released node that stopped normally is fully readable",
            arguments: releasesWithStoppedData)
        func stoppedDataIsReadable(commit: String, program: String) async throws {
            try await ProcessFixture.with(program: program) { fixture in
                try await Self.unpack("\(commit)/data.tar.gz", into: fixture.directory)
                try await Self.check(fixture.directory + "/stopped-data", with: program, in: fixture)
            }
        }

        @Test(
            "A backup of a release restores all of its data",
            arguments: releasesWithBackups, ["on-demand", "continuous"])
        func releasedBackupIsRestored(release: (commit: String, program: String), name: String) async throws {
            let program = release.program
            try await ProcessFixture.with(program: program) { fixture in
                try await Self.unpack("\(release.commit)/data.tar.gz", into: fixture.directory)
                let backup = "\(fixture.directory)/base-backups/\(name)"
                let data = fixture.directory + "/restored"
                _ = try await Self.run("apus", ["backup", "restore", backup, "--data", data])
                try await Self.check(data, with: program, in: fixture)
            }
        }

        @Test("The backup of a released cluster restores all of its data into a new cluster")
        func releasedClusterBackupIsRestored() async throws {
            let program = "EighthReleasedProgram"
            try await ProcessFixture.with(program: program) { fixture in
                try await Self.unpack("c232a75f/data.tar.gz", into: fixture.directory)
                let backup = fixture.directory + "/cluster-backup"
                let data = fixture.directory + "/restored"
                _ = try await Self.run("apus", ["backup", "restore", backup, "--data", data])
                try await fixture.startNode(["--mesh", "127.0.0.1:\(try FreePorts.take())"], data: data)
                let url = "http://127.0.0.1:\(try await fixture.port())"
                let bootstrap = ["cluster", "init", "--nodes", "1", "--replication-factor", "1"]
                let token = ["APUS_ACCESS_TOKEN": "baseline-operator-token"]
                _ = try await Self.run("apus", bootstrap + ["--node", url], environment: token)
                try await Self.checkRunningNode(with: program, in: fixture)
            }
        }

        @Test("The directories of release 0.9, including a held copy and a member, are fully readable")
        func ninthReleaseDataIsReadable() async throws {
            let (commit, program) = Self.ninthRelease
            try await Self.concurrently(["base-data", "stopped-data", "held-data", "adopted-member"]) {
                name in
                try await ProcessFixture.with(program: program) { fixture in
                    try await Self.unpack("\(commit)/data.tar.gz", into: fixture.directory)
                    let isMember: Bool = name == "adopted-member"
                    let mesh: [String] = isMember ? ["--mesh", "127.0.0.1:\(try FreePorts.take())"] : []
                    try await fixture.startNode(mesh, data: "\(fixture.directory)/\(name)")
                    try await Self.checkRunningNode(with: program, in: fixture)
                }
            }
        }

        @Test("The backups of release 0.9, including a held copy and two timelines, restore all data")
        func ninthReleaseBackupsAreRestored() async throws {
            try await Self.concurrently(["on-demand", "continuous", "held", "shared"]) { name in
                try await releasedBackupIsRestored(release: Self.ninthRelease, name: name)
            }
        }

        private static func concurrently(
            _ names: [String], _ body: @escaping @Sendable (String) async throws -> Void
        ) async throws {
            try await withThrowingDiscardingTaskGroup { group in
                for name in names { group.addTask { try await body(name) } }
            }
        }
        #endif

        @Test("The program compiles and works with data of its own", arguments: programs)
        func releasedProgramWorks(name: String) async throws {
            try await ProcessFixture.with(program: name) { fixture in
                for deploy in Self.fillingDeploys(of: name) {
                    try await fixture.startNode(environment: deploy)
                    let url = "http://127.0.0.1:\(try await fixture.port())"
                    _ = try await Self.run(name, ["fill", url], environment: deploy)
                    try await fixture.killNode()
                }
                try await fixture.startNode()
                let url = "http://127.0.0.1:\(try await fixture.port())"
                let output = try await Self.run(name, ["check", url])
                #expect(output.contains("ok: "), "\(output)")
            }
        }
    }
}
