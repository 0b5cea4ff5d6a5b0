import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging
import Synchronization

/// The interface of the actor that `SchedulePart` uses.
protocol ScheduleHost: TurnHost {
    /// Whether schedules may fire now. It is false during a handover, for example.
    var mayFireSchedules: Bool { get }
    /// The actor's original ID. Unlike `id`, it is preserved when a destroyed actor is restored.
    var originalID: UInt64 { get }
    /// Whether an asynchronous action may have stored an outcome for a request.
    func hasOutcome(_ request: RequestIdentityID) -> Bool
    /// Prepares a request from the actor to itself, and returns a closure that performs it. `done` is called
    /// between turns.
    func prepareOwnRequest(
        _ request: ActorRequest, scheduledAt: Timestamp, workID: [UInt8]?, isDeclared: Bool,
        done: @escaping (Result<ActorReply, ActorError>) -> Void
    ) -> () -> Void
    /// Schedules the actor's expiry, because frequent firings keep it from hibernating.
    func reviewExpiry()
}

/// The scheduled actions of an actor (A50).
///
/// Overdue schedules fire in order with the overdue events of the run (see `CatchUp`), so the actor calls
/// `nextFiringTime` and `fireNext` instead of `deadline` and `timerFired`.
final class SchedulePart: ActorPart {
    /// The metadata key under which a firing receives an action's error that is hidden from clients.
    static let causeKey: String = "apus:cause"
    private static let hasWarnedOfBuiltInZone = Atomic<Bool>(false)

    private(set) var table = ScheduleTable() { didSet { isEmpty = table.isEmpty } }
    /// Caches `table.isEmpty`, which every turn needs. Each call into the table's module copies the table.
    private var isEmpty: Bool = true
    /// The time until which due schedules are postponed because the actor has exceeded the outbox limit.
    private var postponedUntil: Timestamp?
    /// Whether the attention item `failedSchedule` is stored.
    private var hasReportedFailure: Bool = false
    /// The UTF-8 names that were set by the last turn that changed schedules.
    private var lastDeclaredNames: Set<[UInt8]> = []
    /// The warnings that would otherwise repeat with each firing.
    private var loggedWarnings: Set<ScheduleWarning> = []

    /// False for an actor that exceeds the node's memory. It is parked, so no schedule fires or changes.
    var keepsInputs: Bool = true

    var wakeTime: Timestamp? { isEmpty ? nil : table.wakeTime }

    var isFiringDeclaration: Bool { !isEmpty && table.isFiringDeclaration }

    func restore(_ host: any PartHost) throws {
        table = try ScheduleTable(host.storage, keepsInputs: keepsInputs)
        hasReportedFailure = table.statuses.hasFailure
        if !host.kind.storedNames.actions.isEmpty { table.renameActions(host.kind.storedNames.action) }
    }

    // MARK: Changes

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.schedules.reduce(0) { total, change in
            guard case .set(let new, _) = change else { return total + 512 }
            return total + 512 + new.input.count
        }
    }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        var names: Set<[UInt8]> = []
        var changedNames: Set<String> = []
        for change in effects.schedules {
            if host.kind.declaresSchedule(change.name) {
                throw ActorError(
                    .scheduleInvalid,
                    "a turn cannot replace or cancel schedule \"\(change.name)\", which the kind declares")
            }
            let isFirstChange: Bool = changedNames.insert(change.name).inserted
            guard case .set(let schedule, let input) = change else { continue }
            if let input, isFirstChange { try checkReplacement(byUnnamed: schedule, input, host) }
            try ActorError.checkSize(
                schedule.input.count, "the input of a scheduled action", limit: Schedule.inputBytesMax)
            do {
                try table.checkCapacity(schedule, besides: names)
            } catch {
                throw ActorError(
                    .tooManySchedules, "an actor can have at most \(ScheduleTable.schedulesMax) schedules",
                    metadata: ["limit": String(ScheduleTable.schedulesMax)])
            }
            try checkTimeZone(of: schedule, host)
            if table[schedule.name] == nil { names.insert(Array(schedule.name.utf8)) }
        }
    }

    /// Rejects an unnamed schedule that would discard other work under its default name.
    private func checkReplacement(
        byUnnamed schedule: Schedule, _ input: TypedJSON, _ host: any TurnHost
    ) throws(ActorError) {
        guard let old = table[schedule.name] else { return }
        if old.action == host.kind.storedNames.action(schedule.action) {
            if old.input == input.json { return }
            if host.runUserCode(.value, { try? input.matches(old.input) }) == true { return }
        }
        throw ActorError(
            .scheduleUnnamed,
            """
            schedule "\(schedule.name)" already has another action or input; give each schedule a name with \
            schedule(…, named: …), or pass that name to replace it
            """)
    }

    /// Validates a schedule's time zone, unless the schedule is already stored with the same rule.
    private func checkTimeZone(of schedule: Schedule, _ host: any PartHost) throws(ActorError) {
        let rule = schedule.rule
        let stored = table[schedule.name]?.rule
        guard let zone = rule.timeZone, rule != stored else { return }
        do {
            if zone != stored?.timeZone { try rule.rejectAbbreviation() }
        } catch {
            throw ActorError(.scheduleInvalid, error.description)
        }
        guard rule.usesBuiltInZone, !Self.hasWarnedOfBuiltInZone.exchange(true, ordering: .relaxed) else {
            return
        }
        host.logger.warning(
            "no zone file found for \(zone); using built-in rules that may be outdated; install tzdata")
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        turn.hasSchedules = !effects.schedules.isEmpty
        guard turn.hasSchedules else { return }
        lastDeclaredNames = []
        for change in effects.schedules {
            switch change {
            case .set(let schedule, _):
                turn.operations += table.set(schedule).operations
                lastDeclaredNames.insert(Array(schedule.name.utf8))
            case .cancel(let name):
                turn.operations += (table.cancel(name) + table.endBlockedFirings(of: name)).operations
            }
        }
        // Remove statuses last, so that a turn that cancels and declares a schedule keeps it paused.
        for case .cancel(let name) in effects.schedules {
            turn.operations += update { $0.removeStatus(ofCancelled: name) }
        }
    }

    private func logWarnings(_ host: any PartHost) {
        for warning in table.takeWarnings() {
            switch warning {
            case .droppedTimes(let name, let time):
                host.logger.warning(
                    """
                    the code replaced schedule "\(name)" of \(host.address), which had more than \
                    \(ScheduleTable.firingsMax) missed times; those since \
                    \(time.rawValue.instant.text ?? "") will not fire
                    """)
            case .growingBacklog(let name):
                guard isFirst(warning) else { continue }
                host.logger.warning(
                    """
                    schedule "\(name)" of \(host.address) is falling further behind, because its action \
                    takes longer than its interval; to skip the backlog, declare it with `missed: .once`
                    """)
            }
        }
    }

    private func isFirst(_ warning: ScheduleWarning) -> Bool {
        if loggedWarnings.count == ScheduleTable.schedulesMax { loggedWarnings = [] }
        return loggedWarnings.insert(warning).inserted
    }

    /// Cancels a schedule. Returns the operations to record, which are empty if the schedule does not exist.
    func cancel(_ name: String) -> [TurnOperation] {
        update { $0.cancel(name) + $0.endBlockedFirings(of: name) + $0.removeStatus(ofCancelled: name) }
    }

    /// Deletes all schedules with their firings and statuses, and returns the operations to record.
    func removeAll() -> [TurnOperation] {
        table = ScheduleTable()
        hasReportedFailure = false
        return [
            .deleteRange(.schedule, from: [], through: [UInt8](repeating: 0xFF, count: 32)),
            .delete(.attention, id: AttentionReason.failedSchedule.itemID),
        ]
    }

    /// Changes the table, and returns the operations that store the change and the actor's attention item.
    func update(_ change: (inout ScheduleTable) -> [ScheduleTable.Change]) -> [TurnOperation] {
        let operations: [TurnOperation] = change(&table).operations
        guard table.statuses.hasFailure != hasReportedFailure else { return operations }
        hasReportedFailure = table.statuses.hasFailure
        let id: [UInt8] = AttentionReason.failedSchedule.itemID
        let report: TurnOperation =
            hasReportedFailure
            ? .put(.attention, id: id, AttentionReason.itemValue) : .delete(.attention, id: id)
        return operations + [report]
    }

    /// Runs a turn. If the turn sets an existing schedule with an unchanged rule, the schedule keeps its due
    /// time.
    func keepingDueTimes(_ host: any PartHost, _ perform: () -> RecordableTurn?) -> RecordableTurn? {
        let earlier = table.schedules
        guard var turn = perform() else { return nil }
        guard turn.hasSchedules else { return turn }
        adoptFormat(of: host)
        let changes = table.preserveDueTimes(of: earlier, at: host.now)
        turn.operations += changes.operations
        logWarnings(host)
        return turn
    }

    /// Applies the kind's declared schedules, and returns the operations to record.
    /// - Parameter start: Returns the time after which a new schedule is first due.
    func applyDeclarations(since start: (Schedule) -> Timestamp, _ host: any PartHost) -> [TurnOperation] {
        let declarations: [Schedule] = host.kind.declaredSchedules
        guard !declarations.isEmpty, keepsInputs else { return [] }
        guard host.admission.version.supports(.declaredSchedules) else { return [] }
        adoptFormat(of: host)
        defer { logWarnings(host) }
        return table.apply(declarations, since: start, at: host.now).operations
    }

    /// Returns the operations that store which schedules `onWake` declares. Call it before the next turn.
    func noteWakeHook(_ turn: RecordableTurn, _ host: any PartHost) -> [TurnOperation] {
        guard !isEmpty else { return [] }
        return table.noteDeclaredOnWake(turn.hasSchedules ? lastDeclaredNames : []).operations
    }

    /// Corrects and records the due times after the rules of a time zone have changed.
    func applyTimeZoneChanges(_ host: any PartHost) {
        let changes = isEmpty ? [] : table.applyTimeZoneChanges(at: host.now)
        guard !changes.isEmpty else { return }
        host.record(changes.operations) {}
        host.deadlinesChanged()
    }

    // MARK: Firing

    /// Returns the time at which the actor's timer must fire the next schedule, or nil if none may fire.
    func nextFiringTime(_ host: any ScheduleHost) -> Timestamp? {
        isEmpty || !host.mayFireSchedules
            ? nil : table.timerDeadline.map { max($0, postponedUntil ?? $0) }
    }

    /// Prevents hibernation while a firing is postponed, because the overdue firing would wake the actor
    /// immediately.
    func isBusy(at time: Timestamp) -> Bool { postponedUntil.map { $0 >= time } ?? false }

    /// Blocks due schedules that the deployed code lacks or cannot run, stopping at the first that it can
    /// run.
    /// - Returns: Whether any schedule is blocked.
    func blockUndeliverable(at time: Timestamp, _ host: any TurnHost) -> Bool {
        var isSettled = isEmpty
        while !exchange(&isSettled, with: true) {
            if table.blockIfMissing(from: host.kind.declaredSchedules, at: time) { isSettled = false }
            for call in table.candidates(at: time) {
                let work = PendingWork.action(call.action, input: call.input)
                guard let problem = host.runUserCode(.value, { work.problem(in: host.kind) }) else {
                    continue
                }
                table.block(call, because: "a schedule cannot fire: \(problem)")
                isSettled = false
            }
        }
        return table.blockedReason != nil
    }

    /// Performs at most one due action, so that other work can run before the next one.
    func fireNext(at time: Timestamp, _ host: any ScheduleHost) {
        guard !isEmpty, host.mayFireSchedules else { return }
        if host.overflowTarget != nil, let due = table.timerDeadline, due <= time {
            postponedUntil = host.now + .seconds(1)
            return
        }
        adoptFormat(of: host)
        guard let due = table.processNextDue(at: time) else { return }
        host.touch()
        logWarnings(host)
        switch due {
        case .pass(let changes): host.record(changes.operations) {}
        case .fire(let firing, let changes):
            host.increment(\.firings)
            if !isDeclared(firing) { host.markUsedByAction() }
            // A deploy can have made the action synchronous after an earlier attempt. Only a stored firing,
            // which does not advance its schedule, has one.
            let hasOutcome: () -> Bool = {
                changes.isEmpty && host.hasOutcome(.key(self.key(of: firing, host)))
            }
            if host.kind.asyncActions.contains(firing.action) || hasOutcome() {
                begin(firing, changes.operations, host)
            } else {
                let mayExpire: Bool = isDeclared(firing)
                perform(firing, changes.operations, host)
                if mayExpire { host.reviewExpiry() }
            }
        }
    }

    private func isDeclared(_ firing: Firing) -> Bool { table[firing.schedule]?.isDeclared == true }

    private func adoptFormat(of host: any PartHost) {
        guard !table.storesKeySeeds else { return }
        table.storesKeySeeds = host.admission.version.supports(.firingKeySeeds)
    }

    /// Runs a synchronous scheduled action and writes its outcome in one record. The operations that advance
    /// the schedule are written first, so that the action's changes to its own schedule take precedence.
    private func perform(_ firing: Firing, _ advance: [TurnOperation], _ host: any TurnHost) {
        do {
            let now = host.now
            var (output, turn) = try host.turns.perform(.action(firing.action), mayExceedOutboxLimit: true) {
                let (output, effects) = try host.instance.perform(
                    firing.action, input: firing.input, origin: .stored, now: now,
                    scheduledAt: firing.dueTime,
                    caller: nil)
                return (output, effects ?? TurnEffects())
            }
            turn.operations = advance + turn.operations
            host.record(turn, also: end(firing, .completed(output: output), host)) {}
        } catch {
            let failure = host.turns.failureRecord(of: error)
            let reason = "\(failure.type): \(failure.message)"
            host.logger.error(
                """
                action "\(firing.action)" of \(host.address), started by schedule "\(firing.schedule)", \
                failed: \(failure.summary)
                """)
            host.record(advance + end(firing, .failed(reason), host)) {}
        }
    }

    /// Records the start of an asynchronous action, and performs it as a request with an idempotency key.
    /// After a crash, the action therefore starts again only if it has made no change (A11).
    private func begin(_ firing: Firing, _ advance: [TurnOperation], _ host: any ScheduleHost) {
        let key: String = key(of: firing, host)
        let request = ActorRequest(
            target: host.address, operation: .action(firing.action, input: Payload(firing.input)),
            identity: .key(key))
        let work: [UInt8]? = workID(of: firing, host)
        let perform = host.prepareOwnRequest(
            request, scheduledAt: firing.dueTime, workID: work, isDeclared: isDeclared(firing)
        ) {
            self.handleResult(firing, $0, host)
        }
        host.record(advance + table.markStarted(firing).operations, perform)
    }

    /// The bytes from which the idempotency key of a firing's action is derived.
    private func workID(of firing: Firing, _ host: any ScheduleHost) -> [UInt8]? {
        firing.keySeed ?? firing.workID.map { $0 + key(of: firing, host).utf8 }
    }

    /// Returns the seed that gives a new firing the idempotency key of a failed one, if it can be stored.
    func keySeed(repeating failed: Firing, _ host: any ScheduleHost) -> [UInt8]? {
        guard host.admission.version.supports(.repeatedActionKeys) else { return nil }
        // Before format version 11, a failed firing kept only the fields from which its key was derived.
        var original: Firing = failed
        original.keyIncludesWorkID = true
        return workID(of: original, host)
    }

    func key(of firing: Firing, _ host: any ScheduleHost) -> String {
        let actor: UInt64 = firing.keyIncludesWorkID ? host.originalID : host.id.rawValue
        return "\(RequestIdentityID.firingKeyPrefix)\(actor) \(firing.number)"
    }

    private func handleResult(
        _ firing: Firing, _ result: Result<ActorReply, ActorError>, _ host: any ScheduleHost
    ) {
        guard host.isActive else { return table.interrupt(firing) }
        switch result {
        case .success(.output(let output)):
            host.record(end(firing, .completed(output: output.bytes), host)) {}
        case .success: host.record(end(firing, .failed("the action returned no output"), host)) {}
        case .failure(let error)
        where error.isMoveOrReload || error == .stopping || error == .stoppingBeforeStart:
            table.interrupt(firing)
        case .failure(let error):
            var failed: Firing = firing
            if host.admission.version.supports(.repeatedActionKeys), let seed = workID(of: firing, host) {
                failed.keySeed = seed
                failed.hasChanged = error.followsChange == true || error.is(.actionInterrupted)
            }
            host.record(end(failed, .failed(Self.reason(for: error)), host)) {}
        }
        host.deadlinesChanged()
        if isDeclared(firing) { host.reviewExpiry() }
    }

    private static func reason(for error: ActorError) -> String {
        let text: String = "\(error.group).\(error.code): \(error.message)"
        guard let cause = error.metadata[causeKey] else { return text }
        return error.is(.actionInterrupted) ? "\(text); \(cause)" : cause
    }

    func end(_ firing: Firing, _ outcome: Firing.Outcome, _ host: any PartHost) -> [TurnOperation] {
        let now: Timestamp = host.now
        let operations: [TurnOperation] = table.end(firing, outcome, at: now).operations
        let status: [TurnOperation] = update { $0.noteOutcome(of: firing, outcome, at: now) }
        return operations + status
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        try actor.scheduleTable().preventsExpiry ? ExpiryBlocker(.schedule) : nil
    }
}

extension DescribedActor {
    func scheduleTable() throws -> ScheduleTable {
        try liveActor?.parts.schedules.table ?? ScheduleTable(storage, keepsInputs: false)
    }
}

extension [ScheduleTable.Change] {
    fileprivate var operations: [TurnOperation] {
        map { change in
            switch change {
            case .put(let id, let value): .put(.schedule, id: id, value)
            case .delete(let id): .delete(.schedule, id: id)
            }
        }
    }
}

extension HostStore {
    /// The schedules of an actor that is not in memory.
    func schedules(of actor: ActorID, in partition: PartitionID) throws -> ScheduleTable {
        try ScheduleTable(StoredItems(store: self, actor: actor, partition: partition), keepsInputs: false)
    }
}
