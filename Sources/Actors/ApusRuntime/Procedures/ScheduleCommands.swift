import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Cancels, pauses, resumes or runs one schedule for an operator.
struct ScheduleCommands {
    private static let listedNamesMax: Int = 10
    private static let textBytesMax: Int = 256

    let name: String
    let steering: Steering
    let actor: LiveActor
    let recordCommand: (String) -> RunChange

    private var part: SchedulePart { actor.parts.schedules }
    private var subject: String { "schedule \"\(name)\"" }
    private var hasEndedWithFailure: Bool {
        part.table[name] == nil && part.table.statuses[name].failedFiring != nil
    }

    /// The firings that would start again after a quarantine, and could cause the next one.
    private var quarantinedFirings: [Firing] {
        actor.run.record.parking?.cause == .quarantined ? part.table.interruptedFirings(of: name) : []
    }
    private var quarantineNote: String {
        quarantinedFirings.isEmpty
            ? "" : "; this fails its unfinished firing, and `apus runs recover` then ends the quarantine"
    }

    /// Rejects a command for a schedule that does not exist, unless a filter has selected the actor.
    private func reportAbsence() throws(ActorError) -> RunCommandResult {
        guard steering.condition.filter != nil else { throw .validation(absence, field: "schedule") }
        return .unchanged(detail: absence)
    }

    func cancel() -> RunCommandResult {
        let verb: String = steering.isPreview ? "would be" : "was"
        var detail: String =
            hasEndedWithFailure
            ? "the failure of \(subject) \(verb) dismissed" : "\(subject) \(verb) cancelled"
        detail += quarantineNote
        if part.table.statuses[name].isDeclaredOnWake {
            detail += "; `onWake` declared it, and brings it back when the actor next wakes; to keep it off, "
            detail +=
                steering.isPreview
                ? "use `apus schedules pause` instead"
                : "use `apus schedules pause` after the actor has hibernated and a call has woken it"
        }
        if steering.isPreview {
            let exists: Bool = part.table[name] != nil || hasEndedWithFailure || !quarantinedFirings.isEmpty
            return exists ? .previewed(detail: detail) : .unchanged(detail: absence)
        }
        return record(failQuarantinedFirings() + part.cancel(name), detail, otherwise: absence)
    }

    func pause() throws -> RunCommandResult {
        guard part.table[name] != nil else { return try reportAbsence() }
        let pause = ScheduleStatus.Pause(
            at: actor.now, by: steering.by.prefix(bytes: Self.textBytesMax),
            reason: steering.reason.prefix(bytes: Self.textBytesMax))
        let detail: String = "\(subject) was paused" + quarantineNote
        let operations: [TurnOperation] = failQuarantinedFirings() + part.update { $0.pause(name, pause) }
        return record(operations, detail, otherwise: "\(subject) is already paused")
    }

    private func failQuarantinedFirings() -> [TurnOperation] {
        quarantinedFirings.flatMap {
            part.end($0, .failed("an operator ended the firing while the actor was quarantined"), actor)
        }
    }

    func resume() throws -> RunCommandResult {
        guard part.table[name] != nil else { return try reportAbsence() }
        let now: Timestamp = actor.now
        let heldCount: Int = part.table.heldFirings(of: name).count
        let operations: [TurnOperation] = part.update { $0.resume(name, at: now) }
        var detail: String = "\(subject) was resumed"
        if let next = part.table[name]?.nextDueTime, let time = next.rawValue.instant.text {
            detail += next <= now ? ", and has been due since \(time)" : ", and is next due at \(time)"
        }
        if heldCount > 0 { detail += "; missed times of its earlier rule that fire first: \(heldCount)" }
        return record(operations, detail, otherwise: "\(subject) is not paused")
    }

    func run() throws -> RunCommandResult {
        guard part.table[name] != nil || hasEndedWithFailure else { return try reportAbsence() }
        let now: Timestamp = actor.now
        var seed: [UInt8]?
        if let failed = part.table.repeatedFailure(of: name) {
            let isAsynchronous: Bool = actor.kind.asyncActions.contains(failed.action)
            if failed.hasChanged ?? isAsynchronous, !steering.options.contains(.repeatChanges) {
                throw ActorError.repeatRequired(
                    "the last firing of \(subject)", isCertain: failed.hasChanged != nil)
            }
            if isAsynchronous { seed = part.keySeed(repeating: failed, actor) }
        }
        let operations: [TurnOperation] = part.update { $0.addFiring(of: name, at: now, keySeed: seed) }
        return record(operations, runDetail, otherwise: "a firing of \(subject) has not finished yet")
    }

    private var runDetail: String {
        var detail: String = "a firing of \(subject) was queued"
        if part.table.repeatableFailure(of: name) != nil { detail += " with the input of the failed firing" }
        detail += "; `apus schedules show` lists its outcome"
        if part.table[name]?.isOneTime == true { detail += "; the schedule also fires at its due time" }
        return detail
    }

    private func record(
        _ operations: [TurnOperation], _ detail: String, otherwise reason: @autoclosure () -> String
    ) -> RunCommandResult {
        guard !operations.isEmpty else { return .unchanged(detail: reason()) }
        actor.record(RunChange(operations: operations) + recordCommand(detail))
        actor.armTimer()
        return .recorded
    }

    /// Reports that the schedule does not exist, and names those that do.
    private var absence: String {
        if !quarantinedFirings.isEmpty { return "\(subject) has ended; cancel it to end its last firing" }
        if hasEndedWithFailure { return "\(subject) has ended with a failure; run or cancel it" }
        let text: String = "\(subject) does not exist"
        let names: [String] = part.table.schedules.values.map(\.name).sorted()
        if let similar = Spelling.nearest(to: name, among: names) {
            return "\(text); did you mean \"\(similar)\"?"
        }
        guard 1...Self.listedNamesMax ~= names.count else { return text }
        return "\(text); the actor has " + names.map { "\"\($0)\"" }.joined(separator: ", ")
    }
}
