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

    private func reportAbsence() throws(ActorError) -> RunCommandResult { try reject(absence) }

    /// Rejects a command that does not apply to the actor, unless a filter has selected the actor.
    private func reject(_ reason: String, field: String = "schedule") throws(ActorError) -> RunCommandResult {
        guard steering.condition.filter != nil else { throw .validation(reason, field: field) }
        return .unchanged(detail: reason)
    }

    /// Ends only the firings that cannot run, because the declaration would restore the schedule.
    private func cancelDeclared() throws(ActorError) -> RunCommandResult {
        let reason: String = "the kind declares \(subject); pause it, or remove it from the code first"
        var table: ScheduleTable = part.table
        guard !table.endBlockedFirings(of: name).isEmpty else { return try reject(reason) }
        let verb: String = steering.isPreview ? "would be" : "were"
        let detail: String = "the firings that the code cannot run \(verb) failed; \(reason)"
        if steering.isPreview { return .previewed(detail: detail) }
        return record(part.update { $0.endBlockedFirings(of: name) }, detail, otherwise: reason)
    }

    func cancel() throws(ActorError) -> RunCommandResult {
        if actor.kind.declaresSchedule(name) { return try cancelDeclared() }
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

    /// Whether a command with a filter is a repair, which must not add a firing to a healthy schedule.
    private var selectsOnlyFailures: Bool {
        guard let filter = steering.condition.filter else { return false }
        return filter.attention == AttentionReason.failedSchedule.rawValue
            || steering.options.contains(.repeatChanges)
    }

    func run() throws -> RunCommandResult {
        guard part.table[name] != nil || hasEndedWithFailure else { return try reportAbsence() }
        let now: Timestamp = actor.now
        var seed: [UInt8]?
        if let failed = part.table.statuses[name].failedFiring {
            let isAsynchronous: Bool = actor.kind.asyncActions.contains(failed.action)
            if failed.hasChanged ?? isAsynchronous, !steering.options.contains(.repeatChanges) {
                throw ActorError.repeatRequired(
                    "the last firing of \(subject)", isCertain: failed.hasChanged != nil)
            }
            if isAsynchronous { seed = part.keySeed(repeating: failed, actor) }
        } else if selectsOnlyFailures {
            return .unchanged(detail: "\(subject) has not failed")
        }
        let operations: [TurnOperation] = part.update { $0.addFiring(of: name, at: now, keySeed: seed) }
        return record(operations, runDetail, otherwise: "a firing of \(subject) has not finished yet")
    }

    /// Fires a past time of a recurring schedule.
    func run(for requested: Timestamp) throws -> RunCommandResult {
        guard let schedule = part.table[name] else { return try reportAbsence() }
        guard !schedule.isOneTime, let time = schedule.rule.occurrence(at: requested) else {
            let next: Timestamp? = schedule.isOneTime ? nil : schedule.rule.next(after: requested)
            let hint: String = next.map { "; the next time after it is \(Self.text($0))" } ?? ""
            return try reject("\(subject) does not repeat at \(Self.text(requested))\(hint)", field: "for")
        }
        let firing: String = "the firing of \(subject) for \(Self.text(time))"
        guard time < schedule.nextDueTime, time <= actor.now else {
            return try reject("\(firing) has not been missed, because it is still pending", field: "for")
        }
        if steering.condition.filter != nil, time.rawValue < actor.createdAt {
            return .unchanged(detail: "the actor was created after \(Self.text(time))")
        }
        if let result = try checkEarlierFiring(at: time, firing) { return result }
        let now: Timestamp = actor.now
        let operations: [TurnOperation] = part.update { $0.addFiring(of: name, for: time, at: now) }
        let isPaused: Bool = part.table.statuses[name].pause != nil
        let outlook: String =
            isPaused ? "it starts when the schedule is resumed" : "`apus schedules show` lists its outcome"
        return record(
            operations, "\(firing) was queued; \(outlook)",
            otherwise: "a firing of \(subject) has not finished yet")
    }

    /// Returns nil if no firing for a time has had an effect, and throws if one may have had some.
    ///
    /// `--repeat` accepts any effect for a named actor. With a filter, it accepts only those of a failure,
    /// because the filter also selects the actors that have succeeded.
    private func checkEarlierFiring(at time: Timestamp, _ subject: String) throws -> RunCommandResult? {
        let repeats: Bool = steering.options.contains(.repeatChanges)
        let hasFilter: Bool = steering.condition.filter != nil
        if repeats, !hasFilter { return nil }
        let remedy: String = hasFilter ? "name the actor and pass --repeat" : "pass --repeat"
        let recent: [Firing] = part.table.firings
        var earlier: [Firing] = recent + [part.table.lastFiring(of: name)].compactMap { $0 }
        earlier.removeAll { $0.schedule != name || $0.dueTime != time }
        for firing in earlier {
            guard case .completed = firing.outcome else { continue }
            return .unchanged(detail: "\(subject) has already completed; \(remedy) to execute it again")
        }
        if let failed = earlier.last(where: { $0.outcome != .skipped && $0.outcome != .running }) {
            if repeats { return nil }
            if failed.hasChanged ?? actor.kind.asyncActions.contains(failed.action) {
                throw ActorError.repeatRequired(subject, isCertain: failed.hasChanged != nil)
            }
        }
        // A deleted firing began before the end of the oldest ended one that remains.
        guard recent.count >= ScheduleTable.firingsMax,
            let oldestEnd = recent.lazy.compactMap(\.endedAt).first, time <= oldestEnd
        else { return nil }
        throw ActorError(
            .notRecoverable,
            """
            the actor's last \(ScheduleTable.firingsMax) firings do not show whether \(subject) has \
            happened; check the action's effects, and \(remedy) to execute it
            """)
    }

    private static func text(_ time: Timestamp) -> String { time.rawValue.instant.text ?? "\(time.rawValue)" }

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
