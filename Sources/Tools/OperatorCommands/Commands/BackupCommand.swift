import ArgumentParser
import Foundation
import Identifiers
import PartitionStore

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Copies what all actors are, and brings it back.",
        subcommands: [Create.self, List.self, Verify.self, Restore.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Makes a backup of a running node, or of the cluster that it belongs to.",
            discussion: """
                The actors go on. Messages between them wait for a moment, so that nothing is in the backup \
                twice or not at all. Partitions in which nothing has happened since the last backup in the \
                folder are not copied again.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: ArgumentHelp("The folder; made if it is absent.", valueName: "folder"))
        var to: String

        @Option(help: ArgumentHelp("Read no more than so many MiB a second.", valueName: "mib"))
        var rate: Double?

        @Option(help: ArgumentHelp("Delete all but so many of the newest backups.", valueName: "number"))
        var keep: Int?

        @Option(
            help: ArgumentHelp(
                "Go on, and make one after each such time: 15m, 1h, 1d.", valueName: "time"))
        var every: Age?

        func validate() throws {
            if let rate, !(rate > 0) { throw ValidationError("--rate must be more than 0") }
            if let keep, keep < 1 { throw ValidationError("--keep must be at least 1") }
            if let every, every.seconds < 1 { throw ValidationError("--every must be at least 1s") }
        }

        func run() async throws {
            // The files hold everything.
            umask(0o077)
            var failures = 0
            while true {
                let begun = ContinuousClock.now
                guard let every else { return try await make() }
                failures = (try? await make()) == nil ? failures + 1 : 0
                let pause = Self.pause(every: .seconds(every.seconds), failures: failures)
                try await Task.sleep(until: (failures == 0 ? begun : .now) + pause, clock: .continuous)
            }
        }

        /// From the start of one backup, or from its failure, to the start of the next. A cluster that is
        /// just starting, or fails over, does not cost a whole period.
        static func pause(every period: Duration, failures: Int) -> Duration {
            failures == 0 ? period : min(period, .seconds(5 << min(failures, 8)))
        }

        private func make() async throws {
            try await common.perform { node in
                let folder = BackupFolder(path: to)
                let made = try await BackupRun(from: node, to: folder, rate: rate.map { $0 * 1_048_576 })
                    .run()
                if let keep { try folder.keep(keep) }
                Console.print(
                    "\(made.name): \(made.partitions) partitions, "
                        + "\(Phrases.bytes(UInt64(made.bytes))), of which "
                        + "\(Phrases.bytes(UInt64(made.copied))) copied now")
            }
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Lists the backups of a folder.")

        @Argument(help: "The folder.") var folder: String

        func run() throws {
            try Self.perform {
                let folder = BackupFolder(path: folder)
                var table = TextTable([("BACKUP", .left), ("PARTITIONS", .right), ("SIZE", .right)])
                for name in try folder.names() {
                    let parts: [BackupManifest.Part]
                    do { parts = try folder.manifest(name).parts } catch {
                        Console.complain("apus: \(error)")
                        continue
                    }
                    table.add([
                        name, "\(parts.count)", Phrases.bytes(UInt64(parts.reduce(0) { $0 + $1.bytes })),
                    ])
                }
                Console.print(table.isEmpty ? ["there is no backup yet"] : table.lines(.automatic))
            }
        }
    }

    struct Verify: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Proves that a backup is whole: each table, up to its place in the chain of the log.")

        @Argument(help: "The folder.") var folder: String
        @OptionGroup var time: BackupTime

        func run() throws {
            try Self.perform {
                let folder = BackupFolder(path: folder)
                let name = try folder.name(at: time.at)
                let manifest = try folder.manifest(name)
                for part in manifest.parts { try folder.check(part) }
                Console.print("\(name) is whole: \(manifest.parts.count) partitions")
            }
        }
    }

    struct Restore: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Puts a backup into an empty data directory.",
            discussion: """
                Start a node with that directory then. With --mesh, found a cluster there by `apus cluster \
                init`, and let any number of other nodes join: they get their copies from it.
                """)

        @Argument(help: "The folder.") var folder: String
        @OptionGroup var time: BackupTime

        @Option(help: ArgumentHelp("The data directory; made if it is absent.", valueName: "folder"))
        var data: String

        func run() throws {
            try Self.perform {
                let folder = BackupFolder(path: folder)
                let name = try folder.name(at: time.at)
                let manifest = try folder.manifest(name)
                guard let origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
                for part in manifest.parts { try folder.check(part) }
                let tables = manifest.parts.map { (PartitionID(rawValue: $0.partition), folder.file(of: $0)) }
                do throws(StoreError) {
                    try RestoredTables(directory: data).prepare(
                        origin, Dictionary(uniqueKeysWithValues: tables))
                } catch { throw OperatorFailure.ended("\(error)") }
                Console.print("\(data) has the backup \(name): start a node with --data \(data)")
            }
        }
    }
}

/// Chooses a backup of a folder.
struct BackupTime: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            The last backup up to then, such as 2027-01-31 or "2027-01-31 14:30" (UTC), in place of the \
            newest.
            """,
            valueName: "time"))
    var at: String?
}

extension ParsableCommand {
    /// Turns what goes wrong into a sentence and an exit code.
    static func perform(_ work: () throws -> Void) throws {
        do { try work() } catch let failure as OperatorFailure {
            Console.complain("apus: \(failure)")
            throw ExitCode(failure.exitCode)
        }
    }
}
