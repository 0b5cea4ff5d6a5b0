import ApusActorData
import ApusBackup
import ApusBase
import ApusProtocol
import ApusS3
import ApusStorage
import ApusWorkflowCore
import ArgumentParser
import Foundation

extension ActorsCommand {
    struct Restore: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restore one actor's state and database from a backup while the node keeps running.",
            discussion: """
                The actor's run, queues and schedules do not change. A deleted actor returns with all of them.

                Without --yes, the command only shows what would be restored. With --yes, it first saves a \
                copy of the actor in the backup folder, and prints a name that --at accepts.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments
        @OptionGroup var selection: BackupSelection

        @Option(
            help: ArgumentHelp("The backup folder, or s3://BUCKET/PREFIX.", valueName: "folder"),
            completion: .directory)
        var from: String

        @OptionGroup(title: "Backup storage") var s3: S3Options

        @Flag(help: "Restore the copy that the last restore of this actor saved.")
        var undo = false

        @Flag(
            help: "Restore the actor even if the backup may lack changes, or a saved copy's blobs are gone.")
        var acceptDataLoss: Bool = false

        @Option(
            name: .customLong("repeat"),
            help: ArgumentHelp(
                "Pass '*' to restore a deleted actor whose run, messages or schedules can repeat work.",
                valueName: "name"))
        var repeats: [String] = []

        @Flag(help: "Restore the actor. Without it, the command only shows a preview.")
        var yes = false

        @Flag(help: "Show what the command would do, and change nothing.")
        var preview: Bool = false

        @OptionGroup var attribution: Attribution

        func validate() throws {
            try s3.validate(location: from)
            if undo, selection.at != nil { throw ValidationError("--at and --undo cannot be used together") }
            guard repeats.allSatisfy({ $0 == "*" }) else {
                throw ValidationError("--repeat accepts only '*', because a deleted actor returns whole")
            }
        }

        func run(on node: NodeConnection) async throws {
            // The saved copy contains all of the actor's data, so keep it private.
            umask(0o077)
            let address = try target.address
            var restore = ActorRestore(
                address: address, node: node, folder: try s3.folder(at: from),
                operatorName: ManagementArguments.operatorName(attribution.by), reason: attribution.reason)
            restore.repeats = repeats
            restore.acceptsDataLoss = acceptDataLoss
            var report = RestoredActorReport(kind: address.kind.name, key: address.key.parts)
            let (image, source) = try await loadImage(with: &restore, noting: &report)
            let scope: ActorImage.Scope = try await restore.scope(for: image)
            report.scope = scope.rawValue
            report.plan = image.summary(of: scope)
            if !common.json { Console.print(["\(address) in \(source):"] + report.plan.map { "  " + $0 }) }
            try await restore.requireBlobs(of: image)
            let work = RevivedWork(in: image)
            let needsRepeat: Bool = scope == .whole && !work.isEmpty
            guard yes, !preview else {
                let flags: String = needsRepeat ? "--yes --repeat '*'" : "--yes"
                let advice: String =
                    "pass \(flags)\(preview ? " without --preview" : "") to restore the actor"
                Console.print(report, asJSON: common.json, or: ["nothing was changed; \(advice)"])
                return
            }
            if needsRepeat, repeats.isEmpty {
                throw OperatorFailure.refused(work.refusal(choices: [acceptingRemedy(for: address)]))
            }
            let outcome = try await restore.apply(image, scope, from: source, isUndo: undo)
            report.changed = true
            report.parked = outcome.staysParked
            if scope == .data { report.savedCopy = outcome.savedCopy?.name }
            var lines: [String] = [
                "\(address) was restored\(outcome.staysParked ? " and is still parked" : "")"
            ]
            if let name = report.savedCopy {
                lines.append("its previous data is saved as \(name); restore that with --undo, or with --at")
            }
            Console.print(report, asJSON: common.json, or: lines)
        }

        private func acceptingRemedy(for address: ActorAddress) -> Remedy {
            var words: [String] = ["actors", "restore", "\(address)", "--from", from]
            if let time = selection.at { words += ["--at", time] }
            if let cluster = selection.cluster { words += ["--cluster", cluster] }
            if undo { words.append("--undo") }
            if acceptDataLoss { words.append("--accept-data-loss") }
            words += s3.arguments + common.connectionArguments + ["--yes", "--repeat", "*"]
            return Remedy("to repeat that work", arguments: words)
        }

        /// Returns the selected image, and the name of its origin.
        private func loadImage(
            with restore: inout ActorRestore, noting report: inout RestoredActorReport
        ) async throws -> (image: ActorImage, source: String) {
            if undo || selection.at.map(SavedCopy.isName) == true {
                let (image, name) = try await restore.savedImage(named: selection.at, in: selection.cluster)
                return (image, "copy \(name)")
            }
            var point: RestorePoint = try await restore.restorePoint(at: selection.at, of: selection.cluster)
            point.acceptsDataLoss = acceptDataLoss
            if !common.json { Console.print(point.summary) }
            report.backup = point.name
            report.timeline = point.timeline ?? point.manifest.cluster
            let image: ActorImage = try await restore.image(in: point) { $0.print(isJSON: common.json) }
            return (image, "backup \(point.name)")
        }
    }
}

/// The output of `apus actors restore --json`.
private struct RestoredActorReport: Encodable {
    var kind: String
    var key: [String]
    /// The backup's name. The restore of a saved copy has none.
    var backup: String?
    var timeline: String?
    /// `data` for an existing actor, and `whole` for a deleted one.
    var scope: String?
    /// The lines of the preview.
    var plan: [String] = []
    var changed: Bool = false
    var parked: Bool?
    /// The name of the copy that the command has saved.
    var savedCopy: String?
}

extension ActorImage {
    /// Describes a restore, for the operator to confirm.
    func summary(of scope: Scope) -> [String] {
        func count(_ space: ItemSpace) -> Int { items.count { $0.space == space } }
        let state = String(decoding: DateMarker.asText(head?.state ?? []), as: UTF8.self)
        let databaseBytes = UInt64(max(0, count(.page) - 1) * PageDelta.pageBytes)
        let data: [String] = [
            "state     \(state.prefix(2_000))\(state.count > 2_000 ? "…" : "")",
            "database  \(Phrases.bytes(databaseBytes))",
        ]
        guard scope == .whole else { return data + ["the run, the queues and the schedules will not change"] }
        return data + [
            "run       \(run?.status.name ?? "pending")", "history   \(count(.history))",
            "messages  \(count(.message))",
            "the actor does not exist, and will return with its run, its queues and its schedules",
        ]
    }
}
