import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// The unfinished work in the image of a deleted actor. The actor may have done it before its deletion, so a
/// restore needs `--repeat '*'` (D330).
package struct RevivedWork {
    private var descriptions: [String] = []

    /// Finds the work in an image, or in one of its chunks. Unreadable data counts as work.
    package init(in image: ActorImage) {
        if let head = image.head, let run = Self.describeWork(ofRun: head.run) { descriptions.append(run) }
        if image.items.contains(where: { $0.space == .owedRollback }) {
            descriptions.append("owed rollbacks")
        }
        if image.items.contains(where: { $0.space == .message }) { descriptions.append("queued messages") }
        if image.items.contains(where: Self.canFire) { descriptions.append("schedules") }
    }

    package var isEmpty: Bool { descriptions.isEmpty }

    /// Returns the error for a restore that does not accept this work.
    package func refusal(choices: [Remedy] = []) -> ActorError {
        let hazards: [String] = descriptions.map {
            "the deleted actor returns with \($0), whose work it may have done since the copy was made"
        }
        return .acceptanceRequired(Acceptance(repeats: ["*"]), because: hazards, choices: choices)
    }

    /// Returns nil if the run has no work left. The remedies of a failed run continue it until it is closed.
    private static func describeWork(ofRun run: [UInt8]) -> String? {
        guard let record = try? RunRecord.decode(run), record.status.hasEnded, record.rollbackRetryTime == nil
        else { return "an unfinished run" }
        return record.status == .failed && record.closer == nil ? "a failed run" : nil
    }

    private static func canFire(_ item: ActorImage.Item) -> Bool {
        guard item.space == .schedule else { return false }
        var table = ScheduleTable()
        do {
            try table.restore(id: item.id, value: item.body)
        } catch {
            return true
        }
        return !table.schedules.isEmpty || table.firings.contains { $0.outcome == .running }
    }
}
