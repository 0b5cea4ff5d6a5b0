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
            abstract: "Restore one actor from a backup while the node keeps running.",
            discussion: """
                Without --yes, the command only shows what would be restored. With --yes, it first \
                saves the actor's current data in the backup folder, so that you can revert the \
                restore with --undo.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments
        @OptionGroup var selection: BackupSelection

        @Option(
            help: ArgumentHelp("The backup folder, or s3://BUCKET/PREFIX.", valueName: "folder"),
            completion: .directory)
        var from: String

        @OptionGroup(title: "Backup storage") var s3: S3Options

        @Flag(help: "Revert the last restore of this actor.")
        var undo = false

        @Flag(help: "Restore the actor even if the backup may lack some of its changes.")
        var acceptDataLoss: Bool = false

        @Flag(help: "Restore the actor. Without it, the command only shows a preview.")
        var yes = false

        @Flag(help: "Show what the command would do, and change nothing.")
        var preview: Bool = false

        @OptionGroup var attribution: Attribution

        func validate() throws {
            try s3.validate(location: from)
            if undo, selection.at != nil { throw ValidationError("--at and --undo cannot be used together") }
        }

        func run(on node: NodeConnection) async throws {
            // The file for --undo contains all of the actor's data, so keep it private.
            umask(0o077)
            let address = try target.address
            let person = ManagementArguments.operatorName(attribution.by)
            let folder = try s3.folder(at: from)
            var restore = ActorRestore(
                address: address, node: node, folder: folder, operatorName: person, reason: attribution.reason
            )
            var point = undo ? nil : try await restore.restorePoint(at: selection.at, of: selection.cluster)
            point?.acceptsDataLoss = acceptDataLoss
            if let point, !common.json { Console.print(point.summary) }
            let name = point?.name
            let image =
                if let point {
                    try await restore.image(in: point) { $0.print(isJSON: common.json) }
                } else {
                    try await restore.replacedImage(in: selection.cluster) {
                        Console.printError("warning: \($0)")
                    }
                }
            let source = name.map { "backup \($0)" } ?? RestoreReview.undoSource
            let plan: [String] = undo ? image.undoSummary : image.summary
            if !common.json { Console.print(["\(address) in \(source):"] + plan) }
            var report = RestoredActorReport(address, image, from: point, plan: plan)
            let review = await RestoreReview(
                restoring: image, to: address, isUndo: undo,
                followsRestore: try await restore.hasFinishedRestore(), at: node)
            let warnings: [String] = review.warnings.map { "warning: \($0)" }
            for warning in warnings { Console.printError(warning) }
            report.plan += warnings
            guard yes, !preview else {
                let advice: String = "pass --yes\(preview ? " without --preview" : "") to restore the actor"
                Console.print(report, asJSON: common.json, or: ["nothing was changed; \(advice)"])
                return
            }
            let isParked = try await restore.apply(
                image, from: source, createdAt: name.flatMap(BackupFolder.time(of:)), isUndo: undo)
            report.changed = true
            report.parked = isParked
            let result: [String] = await review.describeResult(isParked: isParked)
            Console.print(report, asJSON: common.json, or: result)
        }
    }
}

/// The output of `apus actors restore --json`.
private struct RestoredActorReport: Encodable {
    var kind: String
    var key: [String]
    /// The backup's name. `--undo` uses none.
    var backup: String?
    var timeline: String?
    /// Whether the actor is in the backup. Otherwise, the restore deletes it.
    var existed: Bool
    /// The lines of the preview.
    var plan: [String]
    var changed: Bool = false
    var parked: Bool?

    init(_ address: ActorAddress, _ image: ActorImage, from point: RestorePoint?, plan: [String]) {
        kind = address.kind.name
        key = address.key.parts
        backup = point?.name
        timeline = point.map { $0.timeline ?? $0.manifest.cluster }
        existed = image.head != nil
        self.plan = plan.map { $0.trimmingCharacters(in: .whitespaces) }
    }
}

extension ActorImage {
    /// A description of an undo, which has no backup from which to restore blobs.
    var undoSummary: [String] {
        guard head != nil else { return summary }
        return summary + ["blobs that were deleted since the copy was saved will not return"]
    }

    /// A description of the restore, for the operator to confirm.
    var summary: [String] {
        guard let head else {
            return ["  the actor did not exist", "it will be destroyed, with any messages in its queues"]
        }
        func count(_ space: ItemSpace) -> Int { items.count { $0.space == space } }
        let state = String(decoding: DateMarker.asText(head.state), as: UTF8.self)
        let suspension: String? = run.flatMap { $0.workflowStatus.isSuspended ? $0.workflowStatus.name : nil }
        let progress: String = suspension ?? "in progress"
        var lines = [
            "  state     \(state.prefix(2_000))\(state.count > 2_000 ? "…" : "")",
            "  run       \(run?.status.hasEnded == true ? run?.status.name ?? "" : progress)",
            "  history   \(count(.history))", "  messages  \(count(.message))",
            "  database  \(Phrases.bytes(UInt64(max(0, count(.page) - 1) * PageDelta.pageBytes)))",
        ]
        if run?.status.hasEnded != true {
            let condition: String = suspension.map { " once it is no longer \($0)" } ?? ""
            lines.append(
                """
                the run will continue from this point\(condition): later steps, calls and messages to other \
                actors will be repeated
                """)
            lines.append(
                "steps and calls keep their idempotency keys until a message has a different body or key")
        }
        if count(.schedule) > 0 { lines.append(BackupCommand.Restore.repeatedFiringsWarning) }
        lines += [
            run?.status.hasEnded == true
                ? "newer messages that are waiting or in progress will stay queued, but this run has ended"
                : "newer messages that are waiting or in progress will be delivered to the restored run",
            """
            newer messages that the run has finished lose their effects and will not be delivered again; \
            if you resend them with new keys, their steps get new idempotency keys too
            """,
            "newer actions lose their effects, including a chat's unanswered prompts; all streams end",
        ]
        return lines
            + items.compactMap(\.pendingCallTarget).map { "its pending call to \($0) will be repeated" }
    }
}
