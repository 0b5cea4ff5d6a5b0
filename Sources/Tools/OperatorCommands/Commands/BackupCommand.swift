import ArgumentParser
import Foundation
import Identifiers
import PartitionStore

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up and restore actor data.",
        subcommands: [Create.self, List.self, Verify.self, Restore.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Back up a running node, or the whole cluster that it belongs to.",
            discussion: """
                Actors keep running. Messages between actors are paused briefly, so that the backup \
                contains each message exactly once. Partitions that have not changed since the last \
                backup in the folder are not copied again.
                """)

        @OptionGroup var common: CommonOptions

        @Option(
            help: ArgumentHelp("The backup folder. It is created if it does not exist.", valueName: "folder"),
            completion: .directory)
        var to: String

        @Option(help: ArgumentHelp("The maximum read rate, in MiB per second.", valueName: "mib"))
        var rate: Double?

        @Option(help: ArgumentHelp("Keep only this many of the newest backups.", valueName: "number"))
        var keep: Int?

        @Option(
            help: ArgumentHelp(
                "Keep running and create a backup at this interval, such as 15m, 1h or 1d.", valueName: "time"
            ))
        var every: Age?

        func validate() throws {
            if let rate, !(rate > 0) { throw ValidationError("--rate must be greater than 0") }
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
                    """
                    \(made.name): \(made.partitions) partitions, \(Phrases.bytes(UInt64(made.bytes))) \
                    (\(Phrases.bytes(UInt64(made.copied))) newly copied)
                    """)
            }
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List the backups in a folder.")

        @Argument(help: "The backup folder.", completion: .directory) var folder: String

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
                Console.print(table.isEmpty ? ["no backups"] : table.lines(.automatic))
            }
        }
    }

    struct Verify: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Verify that a backup is complete and not corrupt.")

        @Argument(help: "The backup folder.", completion: .directory) var folder: String
        @OptionGroup var time: BackupTime

        func run() throws {
            try Self.perform {
                let folder = BackupFolder(path: folder)
                let name = try folder.name(at: time.at)
                let manifest = try folder.manifest(name)
                for part in manifest.parts { try folder.check(part) }
                Console.print("\(name) is intact: \(manifest.parts.count) partitions")
            }
        }
    }

    struct Restore: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restore a backup into an empty data directory.",
            discussion: """
                Afterwards, start a node with that directory. To restore a cluster, start the node \
                with --mesh, run `apus cluster init`, and join any number of other nodes. They \
                receive their replicas from the first node.
                """)

        @Argument(help: "The backup folder.", completion: .directory) var folder: String
        @OptionGroup var time: BackupTime

        @Option(
            help: ArgumentHelp(
                "The data directory. It is created if it does not exist.", valueName: "folder"),
            completion: .directory)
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
                Console.print("restored backup \(name) into \(data); start a node with --data \(data)")
            }
        }
    }
}

/// Chooses a backup of a folder.
struct BackupTime: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Use the last backup up to this UTC time, such as 2027-01-31 or "2027-01-31 14:30", instead of \
            the newest.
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
