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

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List the backups in a folder.")

        @Argument(help: "The backup folder, or s3://BUCKET/PREFIX.", completion: .directory) var folder:
            String

        @OptionGroup var json: JSONOption

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws { try s3.validate(location: folder) }

        func run() async throws {
            try await Self.perform {
                let folder = try s3.folder(at: folder)
                try await folder.store.requireMatchingKey()
                var report = BackupListReport()
                for backup in try await folder.backups() {
                    switch backup.manifest {
                    case .success(let manifest): report.backups.append(.init(name: backup.name, manifest))
                    case .failure(let error):
                        Console.printError("apus: \(error)")
                        report.unreadable.append(backup.name)
                    }
                }
                do {
                    report.continuous = try await folder.catalogs().map(BackupListReport.Continuous.init)
                } catch  where !json.isSet && !report.backups.isEmpty {
                    // The on-demand backups can still be restored.
                    Console.print(report.lines)
                    throw error
                }
                if json.isSet {
                    Console.print(json: Payload(encoding: report).bytes)
                } else if !report.lines.isEmpty {
                    Console.print(report.lines)
                }
                guard report.unreadable.isEmpty else {
                    throw OperatorFailure.ended("unreadable backups: \(report.unreadable.count)")
                }
            }
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Verify that a backup is complete and not corrupt.",
            discussion: "A continuous backup needs room in TMPDIR for one copy of all its data.")

        @Argument(help: "The backup folder, or s3://BUCKET/PREFIX.", completion: .directory) var folder:
            String
        @OptionGroup var selection: BackupSelection

        @OptionGroup var json: JSONOption

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws { try s3.validate(location: folder) }

        func run() async throws {
            try await Self.perform {
                let folder = try s3.folder(at: folder)
                try await folder.requireSingleCluster(matching: selection.cluster)
                let point = try await folder.restorePoint(at: selection.at, of: selection.cluster)
                if !json.isSet { Console.print(point.summary) }
                if point.continuousBackup != nil {
                    SpaceWarning.print(
                        needing: point.stateStoreBytes, in: NSTemporaryDirectory(),
                        advice: "set TMPDIR to a folder on a larger disk")
                }
                let (count, report) = try await point.verify()
                if json.isSet {
                    let verified = VerifiedBackupReport(point, partitionCount: count, report)
                    Console.print(json: Payload(encoding: verified).bytes)
                    return
                }
                report.print(isJSON: false)
                let verdict = report.damagedFiles.isEmpty ? "is intact" : "can be restored"
                Console.print("\(point.name) \(verdict): \(Phrases.partitions(count))")
            }
        }
    }

    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restore a backup into an empty data directory.",
            discussion: """
                Pass --hold for a copy, or --resume to replace the original.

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

        @OptionGroup var json: JSONOption

        @OptionGroup(title: "Backup storage") var s3: S3Options

        func validate() throws {
            try s3.validate(location: folder)
            let choosesData: Bool =
                selection.at != nil || selection.cluster != nil || acceptDataLoss || hold.hold || hold.resume
            if division.share != nil, choosesData {
                throw ValidationError(
                    """
                    the plan decides --at, --cluster, --accept-data-loss, --hold and --resume; pass them \
                    with --shares
                    """)
            }
            if let validationError = LocalStore.validationError(for: data) {
                throw ValidationError(validationError)
            }
            if division.share == nil { _ = try hold.choice() }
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
                if !json.isSet { Console.print(point.summary) }
                if let file = division.plan, let count = division.shares {
                    try await writePlan(for: point, shareCount: count, to: file)
                    return
                }
                SpaceWarning.print(
                    needing: point.stateStoreBytes, in: data,
                    advice: "to divide a cluster's backup among its nodes, use --plan and --shares")
                let name = point.name
                let report: RestoreReport = try await point.restore(into: data, hold.choice())
                report.print(isJSON: json.isSet)
                let nextStep: String = Self.nextStep(in: data)
                let lines: [String] =
                    [
                        "restored backup \(name) into \(data); \(nextStep)",
                        "messages and changes that were acknowledged after the backup are not included",
                        Self.repeatedFiringsWarning, report.isOnHold ? HoldAPI.notice : Self.resumeNotice,
                    ] + Self.notes(on: report.accessTokens)
                var restored = RestoredBackupReport(name: name, point.manifest, report)
                restored.directory = data
                Console.print(restored, asJSON: json.isSet, or: lines)
            }
        }

        static let repeatedFiringsWarning: String = """
            schedules fire again for the times after the backup, and an asynchronous action can get a new \
            idempotency key; unless it builds its own key from `context.scheduledAt`, check your services \
            for duplicates
            """

        static let resumeNotice: String = """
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
                access tokens restored: \(tokens.grants.count); any that you revoked after the folder's \
                newest backup are valid again, check `apus tokens list`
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
    /// Prints the warnings and, unless standard output is reserved for JSON, the proven completeness.
    func print(isJSON: Bool) {
        for line in shortfalls { Console.printError("warning: data loss: \(line)") }
        for line in notes { Console.printError("warning: \(line)") }
        guard let completeUntil, !isJSON else { return }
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
