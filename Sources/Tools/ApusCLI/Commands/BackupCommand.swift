import ApusBackup
import ApusProtocol
import ApusS3
import ApusStorage
import ArgumentParser
import Foundation

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up and restore actor data.",
        subcommands: [Create.self, List.self, Verify.self, Restore.self, ReleaseHold.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Back up a running node, or the whole cluster that it belongs to.",
            discussion: """
                Actors keep running. Messages between actors are paused briefly, so that the backup \
                contains each message exactly once. Only the pages that have changed since the last \
                backup in the folder are stored.

                If --keep skips the backups of a deployment of this cluster that ended before this one \
                began, the command saves its backup and then exits with status 1. With --every, it only warns.
                """)

        @OptionGroup var common: CommonOptions

        @Option(
            help: ArgumentHelp(
                "The backup folder, which is created if necessary, or s3://BUCKET/PREFIX.",
                valueName: "folder"),
            completion: .directory)
        var to: String

        @Option(help: ArgumentHelp("The maximum read rate, in MiB per second.", valueName: "mib"))
        var rate: Double?

        @Option(
            help: ArgumentHelp(
                "Keep only this many of this deployment's newest backups.", valueName: "number"))
        var keep: Int?

        @Option(
            name: .customLong("predecessor"),
            help: ArgumentHelp(
                """
                With --keep, also count and delete the backups of a deployment that this one has replaced. \
                Pass its whole name from `apus backup list`. Repeat for several.
                """, valueName: "name"),
            transform: { $0.trimmingCharacters(in: .whitespacesAndNewlines).lowercased() })
        var predecessors: [String] = []

        @Option(
            help: ArgumentHelp(
                "Keep running and create a backup at this interval, such as 15m, 1h or 1d.", valueName: "time"
            ), transform: Age.parse)
        var every: Age?

        @Flag(help: "Store every page again, instead of sharing unchanged pages with the last backup.")
        var full = false

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws {
            try s3.validate(location: to)
            if let rate, !(0.001...1e6 ~= rate) { throw ValidationError("--rate must be 0.001 to 1000000") }
            if let keep, keep < 1 { throw ValidationError("--keep must be at least 1") }
            if keep == nil, !predecessors.isEmpty { throw ValidationError("--predecessor requires --keep") }
            if let every, every.seconds < 1 { throw ValidationError("--every must be at least 1s") }
        }

        func run() async throws {
            // Backups contain all data, so keep the files private.
            umask(0o077)
            var failures = 0
            while true {
                let begun = ContinuousClock.now
                guard let every else { return try await createBackup() }
                failures = (try? await createBackup()) == nil ? failures + 1 : 0
                let pause = Self.nextDelay(every: .seconds(every.seconds), failures: failures)
                try await Task.sleep(until: (failures == 0 ? begun : .now) + pause, clock: .continuous)
            }
        }

        /// Returns the delay until the next backup. After a success, it is `period`, measured from the
        /// backup's start. After a failure, it is an exponential backoff of at most `period`, measured from
        /// the failure.
        static func nextDelay(every period: Duration, failures: Int) -> Duration {
            failures == 0 ? period : min(period, .seconds(5 << min(failures, 8)))
        }

        private func warnOfUnknownPredecessors(among writers: [String]) {
            for name in predecessors where !writers.contains(name) {
                Console.printError(
                    """
                    warning: no backup in \(to) is from the predecessor \(name); pass a whole name from \
                    `apus backup list`, or omit the option if its backups have expired
                    """)
            }
        }

        /// Reports the other deployments in the folder.
        private func warn(about others: [String], besides own: String) {
            guard !others.isEmpty else { return }
            let advice: String = "; --keep deletes those only if you name them with --predecessor"
            Console.printError(
                """
                warning: this node belongs to \(own), but \(to) also has backups of \
                \(BackupFolder.describe(others))\(keep == nil ? "" : advice)
                """)
        }

        private func createBackup() async throws {
            try await common.perform { node in
                let folder = try s3.folder(at: to)
                let backup = try await BackupRun(
                    from: node, to: folder, rate: rate.map { $0 * 1_048_576 }, isFull: full)
                let made = try await backup.run()
                Console.print(
                    """
                    \(made.name): \(made.partitionCount) partitions, \(Phrases.bytes(UInt64(made.bytes))) \
                    (\(Phrases.bytes(UInt64(made.copiedBytes))) newly copied)
                    """)
                if !made.hasAccessTokens {
                    Console.printError(
                        "warning: the backup has no access tokens; upgrade the nodes to include them")
                }
                // The backup is saved, so a folder that cannot be described must not fail it.
                if let writers = try? await folder.writers() { warnOfUnknownPredecessors(among: writers) }
                let remainder: BackupRetention.Remainder = try await backup.finish(
                    made, keeping: keep, predecessors: predecessors)
                if full, keep == 1 { try await nameRemainingCopies(in: folder, after: made, remainder) }
                if let writers = try? await folder.writers() {
                    let known: [String] = [made.writer] + predecessors + remainder.inheritedWriters
                    warn(about: writers.filter { !known.contains($0) }, besides: made.writer)
                }
                await warnOfLaterDates(than: made, in: folder)
                try requireNoEndedWriter(in: remainder)
                try requireNoUnorderedBackup(in: remainder)
            }
        }

        /// Names the earlier backups that a restore would prefer to the new one because of their dates.
        private func warnOfLaterDates(than backup: BackupRun.Outcome, in folder: BackupFolder) async {
            let later: [String] = backup.earlierBackups.filter { $0 > backup.name }
            guard !later.isEmpty, let remaining = try? await folder.backupNames() else { return }
            for name in later where remaining.contains(name) {
                Console.printError(
                    "warning: the earlier backup \(name) is dated after this one; check the system clock")
            }
        }

        /// Fails if `--keep` has kept backups because it cannot prove that they are older than the new one.
        private func requireNoUnorderedBackup(in remainder: BackupRetention.Remainder) throws {
            guard !remainder.unorderedBackups.isEmpty else { return }
            let files: String = remainder.unorderedBackups.map { $0 + ".json" }.joined(separator: ", ")
            try failUnlessRepeating(
                """
                the backup was saved, but --keep has skipped backups that have a later date and may have \
                other changes; if you do not need them, delete \(files) from \(to), and repeat the command
                """)
        }

        /// Names the places that still contain erased actors after the last command of an erasure.
        private func nameRemainingCopies(
            in folder: BackupFolder, after backup: BackupRun.Outcome, _ remainder: BackupRetention.Remainder
        ) async throws {
            var places: Set<String> = Set(backup.otherCopies + (try await folder.dataOutsideBackups()))
            if remainder.unlistedFileCount > 0 {
                places.insert(
                    """
                    \(remainder.unlistedFileCount) files in \(to) that belong to no backup; they are kept \
                    because another backup may be writing them
                    """)
            }
            for place in places.sorted() {
                Console.printError("warning: deleted actors can remain in \(place)")
            }
        }

        /// Fails if `--keep` has skipped backups that no other job will delete.
        private func requireNoEndedWriter(in remainder: BackupRetention.Remainder) throws(OperatorFailure) {
            guard !remainder.endedWriters.isEmpty else { return }
            let options: String = remainder.endedWriters.map { "--predecessor \($0)" }.joined(separator: " ")
            let message: String = """
                the backup was saved, but --keep has skipped the backups of \
                \(BackupFolder.describe(remainder.endedWriters)), which ended before this deployment began; \
                \(options) deletes those backups; if you still need them, use another folder
                """
            try failUnlessRepeating(message)
        }

        private func failUnlessRepeating(_ message: String) throws(OperatorFailure) {
            // After a failure, `--every` retries within seconds, and those backups would displace good ones.
            guard every != nil else { throw .ended(message) }
            Console.printError("warning: \(message)")
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List the backups in a folder.")

        @Argument(help: "The backup folder, or s3://BUCKET/PREFIX.", completion: .directory) var folder:
            String

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws { try s3.validate(location: folder) }

        func run() async throws {
            try await Self.perform {
                let folder = try s3.folder(at: folder)
                try await folder.store.requireMatchingKey()
                var table = TextTable(
                    "BACKUP", "PARTITIONS", "SIZE", "CLUSTER", right: ["PARTITIONS", "SIZE"])
                var unreadable = 0
                for backup in try await folder.backups() {
                    let manifest: BackupManifest
                    do {
                        manifest = try backup.manifest.get()
                    } catch {
                        Console.printError("apus: \(error)")
                        unreadable += 1
                        continue
                    }
                    let bytes = UInt64(manifest.parts.reduce(0) { $0 + $1.bytes })
                    table.add([
                        backup.name,
                        "\(manifest.parts.count)" + (manifest.unavailable == nil ? "" : " (partial)"),
                        Phrases.bytes(bytes), manifest.writer,
                    ])
                }
                if !table.isEmpty { Console.print(table.lines(.automatic)) }
                let periods = Self.timeRangeTable(of: try await folder.catalogs())
                if !periods.isEmpty { Console.print((table.isEmpty ? [] : [""]) + periods.lines(.automatic)) }
                guard unreadable == 0 else {
                    throw OperatorFailure.ended("unreadable backups: \(unreadable)")
                }
                if table.isEmpty, periods.isEmpty { Console.print("no backups") }
            }
        }

        /// Returns a table of the time ranges that can be restored from the continuous backups.
        private static func timeRangeTable(of catalogs: [Catalog]) -> TextTable {
            var table = TextTable("CONTINUOUS FROM", "UNTIL", "CLUSTER")
            for catalog in catalogs {
                let periods = catalog.restorablePeriods()
                if periods.isEmpty { table.add(["(base backups are missing)", "", catalog.timeline.name]) }
                for period in periods {
                    let end = catalog.end(of: period)
                    let note = period.upperBound == .max ? "" : " (gap)"
                    table.add([
                        Timeline.formattedTime(period.lowerBound), Timeline.formattedTime(end) + note,
                        catalog.timeline.name,
                    ])
                }
            }
            return table
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Verify that a backup is complete and not corrupt.",
            discussion: "A continuous backup needs room in TMPDIR for one copy of all its data.")

        @Argument(help: "The backup folder, or s3://BUCKET/PREFIX.", completion: .directory) var folder:
            String
        @OptionGroup var selection: BackupSelection

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws { try s3.validate(location: folder) }

        func run() async throws {
            try await Self.perform {
                let folder = try s3.folder(at: folder)
                try await folder.requireSingleCluster(matching: selection.cluster)
                let point = try await folder.restorePoint(at: selection.at, of: selection.cluster)
                Console.print(point.summary)
                if point.continuousBackup != nil {
                    SpaceWarning.print(
                        needing: point.stateStoreBytes, in: NSTemporaryDirectory(),
                        advice: "set TMPDIR to a folder on a larger disk")
                }
                let (count, report) = try await point.verify()
                report.print()
                let verdict = report.damagedFiles.isEmpty ? "is intact" : "can be restored"
                Console.print("\(point.name) \(verdict): \(count) partitions")
            }
        }
    }

    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restore a backup into an empty data directory.",
            discussion: """
                Afterwards, start a node with that directory. To restore a cluster, start the node \
                with --mesh, run `apus cluster init`, and join any number of other nodes. They \
                receive their replicas from the first node.

                If the data does not fit on one node, divide it. Run the command once with --plan and \
                --shares, copy the plan to each node, and run it there with --plan and --share.
                """)

        @Argument(help: "The backup folder, or s3://BUCKET/PREFIX.", completion: .directory) var folder:
            String
        @OptionGroup var selection: BackupSelection

        @Option(
            help: ArgumentHelp(
                "The data directory. It is created if it does not exist.", valueName: "folder"),
            completion: .directory)
        var data: String

        @Flag(help: "Restore the backup even if it is incomplete, and list what is missing.")
        var acceptDataLoss: Bool = false

        @OptionGroup var hold: HoldOption

        @OptionGroup var division: ShareOptions

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws {
            try s3.validate(location: folder)
            let choosesData: Bool =
                selection.at != nil || selection.cluster != nil || acceptDataLoss || hold.isSet
            if division.share != nil, choosesData {
                throw ValidationError(
                    "the plan decides --at, --cluster, --accept-data-loss and --hold; pass them with --shares"
                )
            }
            if let validationError = LocalStore.validationError(for: data) {
                throw ValidationError(validationError)
            }
        }

        func run() async throws {
            try await Self.perform {
                let folder = try s3.folder(at: folder)
                try RestorePoint.reserve(data)
                if division.shares == nil, StagedBackup(directory: data).isFinished {
                    Console.printError(
                        "warning: \(data) contains an earlier restore, which a node can start from until "
                            + "this restore replaces it")
                }
                if let file = division.plan, let number = division.share {
                    try await stageShare(number, of: file, from: folder)
                    return
                }
                try await folder.requireSingleCluster(matching: selection.cluster)
                var point = try await folder.restorePoint(at: selection.at, of: selection.cluster)
                point.acceptsDataLoss = acceptDataLoss
                Console.print(point.summary)
                if let file = division.plan, let count = division.shares {
                    try await writePlan(for: point, shareCount: count, to: file)
                    return
                }
                SpaceWarning.print(
                    needing: point.stateStoreBytes, in: data,
                    advice: "to divide a cluster's backup among its nodes, use --plan and --shares")
                let name = point.name
                let tokens = try point.manifest.accessTable()
                let report: RestoreReport = try await point.restore(into: data, withHold: hold.isSet)
                report.print()
                if report.isOnHold, !hold.isSet { Console.printError(Self.inheritedHoldWarning) }
                let nextStep: String = Self.nextStep(in: data)
                Console.print(
                    [
                        "restored backup \(name) into \(data); \(nextStep)",
                        "messages and changes that were acknowledged after the backup are not included",
                        report.isOnHold ? HoldAPI.notice : Self.holdAdvice,
                    ] + Self.notes(on: tokens))
            }
        }

        static let inheritedHoldWarning: String = """
            warning: this backup was taken from a deployment on hold, which may be a copy; check that it has \
            the data that you want before you release it
            """

        static let holdAdvice: String = """
            runs and schedules continue when the node starts, and call your services; for a copy that must \
            not, restore again with --hold
            """

        /// Explains how to start a restored directory.
        static func nextStep(in directory: String) -> String { "start a node with --data \(directory)" }

        static func notes(on tokens: AccessTable?) -> [String] {
            guard let tokens else {
                return ["this backup has no access tokens; create new ones with `apus tokens create`"]
            }
            guard !tokens.grants.isEmpty else { return [] }
            return [
                """
                access tokens restored: \(tokens.grants.count); any that you revoked after the backup are \
                valid again, check `apus tokens list`
                """
            ]
        }
    }
}

extension BackupCommand {
    struct ReleaseHold: NodeCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "release",
            abstract: "Release the hold of a deployment that was restored with --hold.",
            discussion: "All overdue runs, schedules, deliveries and jobs then start. You cannot undo this.")

        @OptionGroup var common: CommonOptions

        func run(on node: NodeConnection) async throws {
            try await common.send(HoldAPI.release.request(), to: node)
        }
    }
}

/// Selects a backup by time, and by cluster if the folder contains backups of several clusters.
struct BackupSelection: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Use the data as of this UTC time, such as "2027-01-31 14:30:05", instead of the newest. \
            Without a continuous backup, use the last backup up to that time.
            """,
            valueName: "time"))
    var at: String?

    @Option(
        help: ArgumentHelp(
            "Use a backup of this cluster or timeline, as shown by `apus backup list`. A prefix is enough.",
            valueName: "id"))
    var cluster: String?
}

extension RestoreReport {
    func print() {
        for line in shortfalls { Console.printError("warning: data loss: \(line)") }
        for line in notes { Console.printError("warning: \(line)") }
        guard let completeUntil else { return }
        Console.print("all changes before \(Timeline.formattedTime(completeUntil)) are included")
    }
}

extension ParsableCommand {
    /// Runs `work`, and converts an `OperatorFailure` into a message and an exit code.
    static func perform(_ work: () async throws -> Void) async throws {
        do {
            try await work()
        } catch let failure as OperatorFailure {
            Console.printError("apus: \(failure)")
            throw ExitCode(failure.exitCode)
        }
    }
}
