import ApusBackup
import ApusProtocol
import ApusS3
import ArgumentParser
import Foundation

extension BackupCommand {
    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Back up a running node, or the whole cluster that it belongs to.",
            discussion: """
                Actors keep running. Messages between actors are paused briefly, so that the backup \
                contains each message exactly once. Only the pages that have changed since the last \
                backup in the folder are stored.

                If --keep skips a backup that the nodes have not recorded, a backup with changes that the \
                new one lacks, or the backups of a deployment of this cluster that ended before this one \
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
                "Keep only this many of this deployment's newest complete backups.", valueName: "number"))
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
                "Keep running and create a backup at this interval, such as 15m, 1h or 1d.",
                valueName: "duration"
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
                let run = try await BackupRun(
                    from: node, to: try s3.folder(at: to), rate: rate.map { $0 * 1_048_576 }, isFull: full,
                    keeping: keep.map { .init(count: $0, predecessors: predecessors) })
                let backup: BackupRun.Outcome = try await run.run()
                do {
                    try await finish(backup, of: run)
                } catch  where every != nil && backup.unavailablePartitions.isEmpty {
                    // After a failure, `--every` retries within seconds, and those backups would displace
                    // good ones.
                    Console.printError("warning: \(error)")
                }
            }
        }

        /// Deletes the expired backups, and only then reports, because a failed output ends the command.
        private func finish(_ backup: BackupRun.Outcome, of run: BackupRun) async throws {
            let folder: BackupFolder = run.folder
            // The backup is saved, so a folder that cannot be described must not fail it.
            let earlierWriters: [String]? = try? await folder.writers()
            let remainder: BackupRetention.Remainder
            do {
                remainder = try await run.finish(backup)
            } catch {
                report(backup)
                throw error
            }
            report(backup)
            if let earlierWriters { warnOfUnknownPredecessors(among: earlierWriters) }
            if full, keep == 1 { try await nameRemainingCopies(in: folder, after: backup, remainder) }
            if let writers = try? await folder.writers() {
                let known: [String] = [backup.writer] + predecessors + remainder.inheritedWriters
                warn(about: writers.filter { !known.contains($0) }, besides: backup.writer)
            }
            await warnOfLaterDates(than: backup, in: folder)
            let problems: [String] = [
                unrecordedBackups(in: remainder, of: backup.writer), divergence(in: remainder),
                endedWriters(in: remainder),
            ].compactMap { $0 }
            guard problems.isEmpty else { throw OperatorFailure.ended(problems.joined(separator: "\n")) }
        }

        private func report(_ backup: BackupRun.Outcome) {
            let report = CreatedBackupReport(backup)
            let line: String =
                common.json ? String(decoding: Payload(encoding: report).bytes, as: UTF8.self) : report.line
            if every == nil {
                Console.print(line)
            } else {
                Console.printWhileRunning(line)
            }
            if !backup.hasAccessTokens {
                Console.printError(
                    "warning: the backup has no access tokens; upgrade the nodes to include them")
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

        /// Describes the backups that `--keep` has skipped because another copy of the nodes has made them.
        private func unrecordedBackups(in remainder: BackupRetention.Remainder, of writer: String) -> String?
        {
            guard !remainder.unrecordedBackups.isEmpty else { return nil }
            let files: String = remainder.unrecordedBackups.map { $0 + ".json" }.joined(separator: ", ")
            return """
                the backup was saved, but --keep has skipped \(files) in \(to), which these nodes have not \
                recorded; if a data directory was copied, give each copy its own folder; if one was \
                reverted, delete the named files once you no longer need their changes; if you have replaced \
                all nodes since the last backup, run this command once with --predecessor \(writer)
                """
        }

        /// Describes the backups that `--keep` has skipped because they have changes that the new one lacks.
        private func divergence(in remainder: BackupRetention.Remainder) -> String? {
            guard !remainder.divergentBackups.isEmpty else { return nil }
            let files: String = remainder.divergentBackups.map { $0 + ".json" }.joined(separator: ", ")
            return """
                the backup was saved, but --keep has skipped \(files) in \(to), with changes that this \
                deployment lacks; its data may have been reverted or copied; if you need those changes, copy \
                the whole folder now, because a later job deletes such a backup once the deployment's logs \
                are longer; then delete the named files, and repeat the command; give each copy its own \
                folder
                """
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

        /// Describes the backups that `--keep` has skipped, and that no other job will delete.
        private func endedWriters(in remainder: BackupRetention.Remainder) -> String? {
            guard !remainder.endedWriters.isEmpty else { return nil }
            let options: String = remainder.endedWriters.map { "--predecessor \($0)" }.joined(separator: " ")
            return """
                the backup was saved, but --keep has skipped the backups of \
                \(BackupFolder.describe(remainder.endedWriters)), which ended before this deployment began; \
                \(options) deletes those backups; if you still need them, use another folder
                """
        }
    }
}
