import ApusBase

/// An actor's schedules and their recent executions (firings). It has no I/O, and `SchedulePart` drives it on
/// the actor's shard.
///
/// Until a firing's outcome is recorded, `wakeTime` reports that the actor is due. After a crash, the actor
/// therefore wakes and repeats only the firings that have no recorded outcome.
package struct ScheduleTable: Sendable {
    package static let schedulesMax = 1_000
    /// The number of recent firings retained for inspection.
    package static let firingsMax = 100
    /// The number of failures that are retained after their one-time schedules have ended.
    package static let endedFailuresMax: Int = 100
    /// How late a scheduled action can start before the occurrence counts as missed.
    static let missedThreshold = Duration.seconds(60)

    /// A change to the actor's stored items.
    package enum Change: Hashable, Sendable {
        case put(id: [UInt8], [UInt8])
        case delete(id: [UInt8])
    }

    /// The schedules, keyed by storage identifier so that names are compared as bytes.
    package private(set) var schedules: [[UInt8]: Schedule] = [:]
    private var dueOrder: SortedSet<DueTime> = SortedSet()
    var firingList: FiringList = FiringList()
    package private(set) var statuses: ScheduleStatuses = ScheduleStatuses()
    var warnings: [ScheduleWarning] = []
    /// Whether the format version lets a new firing store its `keySeed`.
    package var storesKeySeeds: Bool = false

    /// The invocations that the deployed code cannot run, each with a message that explains why.
    private var blockedInvocations: [Invocation: String] = [:]
    /// The names of the due declared schedules that the deployed code lacks.
    var missingDeclarations: Set<String> = []

    /// Orders schedules by their next time, then by name.
    private struct DueTime: Comparable {
        let time: Timestamp
        let id: [UInt8]

        static func < (left: Self, right: Self) -> Bool {
            left.time == right.time ? left.id.lexicographicallyPrecedes(right.id) : left.time < right.time
        }
    }

    /// An action and its input.
    package struct Invocation: Hashable, Sendable {
        package var action: String
        package var input: [UInt8]
    }

    package init() {}

    package subscript(name: String) -> Schedule? { schedules[Self.id(name)] }

    /// The running and recent firings, ordered by number.
    package var firings: [Firing] { firingList.all }

    package var isEmpty: Bool { schedules.isEmpty && firings.isEmpty }

    package mutating func takeWarnings() -> [ScheduleWarning] { exchange(&warnings, with: []) }

    // MARK: Changes from turns

    /// The reason why a schedule is rejected.
    package enum Rejection: Error, Hashable {
        case tooMany
    }

    /// Throws if adding `schedule` would exceed `schedulesMax`. `others` contains the UTF-8 names of the
    /// new schedules that the same turn has already added.
    package func checkCapacity(_ schedule: Schedule, besides others: Set<[UInt8]>) throws(Rejection) {
        let exists = self[schedule.name] != nil || others.contains(Array(schedule.name.utf8))
        guard exists || schedules.count + others.count < Self.schedulesMax else {
            throw .tooMany
        }
    }

    /// Adds or replaces a schedule. An identical schedule keeps its due time, so code can safely declare its
    /// schedules on every start.
    package mutating func set(_ schedule: Schedule) -> [Change] {
        if let known = schedules[Self.id(schedule.name)], known.hasSameDefinition(as: schedule) { return [] }
        store(schedule)
        return [.put(id: Self.id(schedule.name), schedule.encoded())]
    }

    /// Removes a schedule and returns the changes to store, which are empty if the schedule does not exist.
    package mutating func cancel(_ name: String) -> [Change] {
        let id = Self.id(name)
        guard let removed = schedules.removeValue(forKey: id) else { return [] }
        dueOrder.remove(DueTime(time: removed.nextDueTime, id: id))
        return [.delete(id: id)]
    }

    mutating func store(_ schedule: Schedule) {
        let id = Self.id(schedule.name)
        let replaced = schedules.updateValue(schedule, forKey: id)
        if let replaced { dueOrder.remove(DueTime(time: replaced.nextDueTime, id: id)) }
        dueOrder.insert(DueTime(time: schedule.nextDueTime, id: id))
    }

    /// Returns the firings that wait for the end of their schedule's pause.
    package func heldFirings(of name: String) -> [Firing] {
        firingList.unfinished(of: name).filter(statuses.holds)
    }

    // MARK: Firing

    /// The next time at which an active actor must process its schedules.
    package var timerDeadline: Timestamp? {
        let next = earliest(where: mayFire)?.nextDueTime
        return [firstInterruptedFiring?.dueTime, next].compactMap { $0 }.min()
    }

    /// The time at which the actor must be woken if it hibernates or its node restarts. Running firings count
    /// as due, so that they are repeated after a crash.
    package var wakeTime: Timestamp? {
        let open = firings.first(where: isRunnable)?.dueTime
        let next = earliest(where: isEnabled)?.nextDueTime
        return [open, next].compactMap { $0 }.min()
    }

    private func isRunnable(_ firing: Firing) -> Bool {
        firing.outcome == .running && blockedInvocations[firing.invocation] == nil && !statuses.holds(firing)
    }

    private func isAttempted(_ firing: Firing) -> Bool { firingList.attemptStart(of: firing) != nil }

    /// The oldest firing that has no recorded outcome and is not running in this activation. It must be run
    /// again, unless it waits for another firing of its schedule.
    private var firstInterruptedFiring: Firing? {
        firings.first { isRunnable($0) && !isAttempted($0) && !waitsForAttempt($0) }
    }

    private func waitsForAttempt(_ firing: Firing) -> Bool {
        self[firing.schedule]?.overlap != .allow
            && runnableFirings(of: firing.schedule).contains(where: isAttempted)
    }

    func firstDue(at now: Timestamp) -> Schedule? {
        guard let next = earliest(where: mayFire), next.nextDueTime <= now else { return nil }
        return next
    }

    private func earliest(where isEligible: (Schedule) -> Bool) -> Schedule? {
        for due in dueOrder {
            if let schedule = schedules[due.id], isEligible(schedule) { return schedule }
        }
        return nil
    }

    /// Returns false if the schedule is paused, or if the deployed code lacks it or cannot run its action.
    private func isEnabled(_ schedule: Schedule) -> Bool {
        if schedule.isDeclared, missingDeclarations.contains(schedule.name) { return false }
        return blockedInvocations[schedule.invocation] == nil && !statuses.isPaused(schedule.name)
    }

    /// Returns whether the schedule is enabled, and does not wait for its previous firing.
    private func mayFire(_ schedule: Schedule) -> Bool {
        isEnabled(schedule) && !waitsForPreviousFiring(schedule)
    }

    /// Returns whether the schedule's next time stays due until its unfinished firings have ended.
    ///
    /// A recurring time that was due before the running attempt began was missed, and did not overlap that
    /// attempt. Later times wait behind it, because the schedule does not advance meanwhile. A one-time
    /// schedule has the policy `skip` only if `onWake` has declared it.
    private func waitsForPreviousFiring(_ schedule: Schedule) -> Bool {
        switch schedule.overlap {
        case .allow: return false
        case .queue: return isRunning(schedule.name)
        case .skip:
            guard schedule.missedPolicy != .none, !schedule.isOneTime else { return false }
            return runnableFirings(of: schedule.name).contains { firing in
                guard let start = firingList.attemptStart(of: firing) else { return true }
                return schedule.nextDueTime <= start
            }
        }
    }

    private func isRunning(_ schedule: String) -> Bool { !runnableFirings(of: schedule).isEmpty }

    private func runnableFirings(of schedule: String) -> [Firing] {
        firingList.unfinished(of: schedule).filter(isRunnable)
    }

    /// The result of processing a due time.
    package enum DueResult: Sendable {
        /// Run the firing's action, and write the changes in the same record as the action's turn.
        case fire(Firing, [Change])
        /// The due time was skipped. Store the changes.
        case pass([Change])
    }

    /// Starts or skips the earliest due firing, or returns nil if none is due.
    package mutating func processNextDue(at now: Timestamp) -> DueResult? {
        let due = firstDue(at: now)
        if let open = firstInterruptedFiring, open.dueTime <= due?.nextDueTime ?? now {
            // Repeat a firing whose outcome was not recorded.
            firingList.beginAttempt(of: open, at: now)
            return .fire(open, [])
        }
        guard let schedule = due else { return nil }
        let result: DueResult = takeDueTime(of: schedule, at: now)
        if case .fire(let firing, _) = result {
            firingList.append(firing)
            firingList.beginAttempt(of: firing, at: now)
        }
        return result
    }

    /// Advances a due schedule. The caller adds the firing to the list.
    mutating func takeDueTime(of schedule: Schedule, at now: Timestamp) -> DueResult {
        var time = schedule.nextDueTime
        var following = schedule.rule.next(after: schedule.nextDueTime)
        if schedule.missedPolicy != .all, let second = following, second <= now {
            time = schedule.rule.last(through: now, from: schedule.nextDueTime)
            following = schedule.rule.next(after: time)
        }
        let changes = advance(schedule, to: following)
        if schedule.missedPolicy == .none, delay(of: schedule, dueAt: time, at: now) > Self.missedThreshold {
            return .pass(changes + removeStatusIfEnded(schedule.name))
        }
        let firing: Firing = makeFiring(of: schedule, dueAt: time, at: now)
        if schedule.overlap == .skip, isRunning(schedule.name), !waitsForPreviousFiring(schedule) {
            return .pass(changes + end(firing, .skipped, at: now))
        }
        if schedule.overlap == .skip, schedule.missedPolicy == .all, growsBacklog(firing) {
            warnings.append(.growingBacklog(schedule: schedule.name))
        }
        return .fire(firing, changes)
    }

    /// Returns how late a firing would start, without the wait of a one-time schedule for its predecessor.
    private func delay(of schedule: Schedule, dueAt time: Timestamp, at now: Timestamp) -> Duration {
        guard schedule.isOneTime, let end = firings.last(where: { $0.schedule == schedule.name })?.endedAt
        else { return now.since(time) }
        return now.since(max(time, end))
    }

    /// Whether a firing was already due when its predecessor began, and begins even later than that one did.
    private func growsBacklog(_ firing: Firing) -> Bool {
        guard let last = lastFiring(of: firing.schedule), firing.dueTime <= last.startedAt,
            last.dueTime < firing.dueTime
        else { return false }
        return firing.startedAt.since(firing.dueTime) > last.startedAt.since(last.dueTime)
    }

    private func makeFiring(of schedule: Schedule, dueAt time: Timestamp, at now: Timestamp) -> Firing {
        var firing = Firing(
            number: firingList.nextNumber, schedule: schedule.name, action: schedule.action,
            input: schedule.input, dueTime: time, startedAt: now, keyIncludesWorkID: true)
        if storesKeySeeds { firing.seedKey(after: firings, isOneTime: schedule.isOneTime) }
        return firing
    }

    private mutating func advance(_ schedule: Schedule, to next: Timestamp?) -> [Change] {
        guard let next else { return cancel(schedule.name) }
        var advanced = schedule
        advanced.nextDueTime = next
        store(advanced)
        return [.put(id: Self.id(schedule.name), advanced.encoded())]
    }

    /// Returns the change that stores a running asynchronous firing, so that a later activation can restart
    /// it.
    package func markStarted(_ firing: Firing) -> [Change] { [FiringList.put(firing)] }

    /// Records the outcome of a firing.
    package mutating func end(_ firing: Firing, _ outcome: Firing.Outcome, at now: Timestamp) -> [Change] {
        firingList.end(firing, outcome, at: now)
    }

    /// Marks a firing as interrupted, so that this activation or a later one restarts it.
    package mutating func interrupt(_ firing: Firing) { firingList.endAttempt(of: firing) }

    // MARK: Statuses

    /// The failed last firings of schedules that no longer exist, oldest first.
    package var endedFailures: [Firing] {
        statuses.failedFirings.filter { self[$0.schedule] == nil }.sorted { $0.number < $1.number }
    }

    /// Returns a schedule's newest firing that completed or failed. A firing before format version 8 is known
    /// only while it is recent.
    package func lastFiring(of name: String) -> Firing? {
        if let stored = statuses[name].lastFiring { return stored }
        return firings.last {
            $0.schedule.utf8.elementsEqual(name.utf8) && $0.outcome != .running && $0.outcome != .skipped
        }
    }

    /// Stores a firing's outcome in the status of its schedule, unless a newer firing has overtaken it.
    package mutating func noteOutcome(
        of firing: Firing, _ outcome: Firing.Outcome, at now: Timestamp
    ) -> [Change] {
        let name: String = firing.schedule
        if isOvertaken(firing) { return removeStatusIfEnded(name) }
        var changes: [Change] = []
        if let failed = repeatableFailure(of: name), failed.invocation != firing.invocation {
            changes += statuses.keepUnderOwnName(failed)
        }
        var last: Firing = firing
        if case .failed = outcome {
            last.end(outcome, at: now)
            last.input = firing.input
            changes += statuses.update(name) { $0.lastFiring = last }
        } else if self[name] == nil {
            changes += statuses.remove(name)
        } else {
            last.end(.completed(output: nil), at: now)
            changes += statuses.update(name) { $0.lastFiring = last }
        }
        for old in endedFailures.dropLast(Self.endedFailuresMax) { changes += statuses.remove(old.schedule) }
        return changes
    }

    private func isOvertaken(_ firing: Firing) -> Bool {
        let status: ScheduleStatus = statuses[firing.schedule]
        guard let known = status.lastFiring else { return false }
        let schedule: Schedule? = self[firing.schedule]
        if schedule?.isOneTime == false {
            // An operator can fire an earlier time, whose outcome must not hide the failure of a later one.
            if known.dueTime < firing.dueTime { return false }
            if known.dueTime > firing.dueTime, status.failedFiring != nil { return true }
        }
        // A held firing runs after an operator's firing, although its number is lower.
        let runsInSequence: Bool = schedule.map { $0.overlap != .allow } ?? false
        return !runsInSequence && known.number > firing.number
    }

    /// Removes a cancelled schedule's status and skips its held firings, unless it has been declared again.
    package mutating func removeStatus(ofCancelled name: String) -> [Change] {
        guard self[name] == nil else { return [] }
        let skips: [Change] = heldFirings(of: name).flatMap { end($0, .skipped, at: $0.startedAt) }
        return skips + statuses.remove(name)
    }

    private mutating func removeStatusIfEnded(_ name: String) -> [Change] {
        statuses[name].failedFiring == nil ? removeStatus(ofCancelled: name) : []
    }

    /// Records the UTF-8 names of the schedules that `onWake` has declared.
    package mutating func noteDeclaredOnWake(_ names: Set<[UInt8]>) -> [Change] {
        var changes: [Change] = []
        for due in dueOrder {
            guard let name = schedules[due.id]?.name else { continue }
            changes += statuses.update(name) { $0.isDeclaredOnWake = names.contains(Array(name.utf8)) }
        }
        return changes
    }

    // MARK: Operators' commands

    /// Stops a schedule from firing. The changes are empty if it is missing or already paused.
    package mutating func pause(_ name: String, _ pause: ScheduleStatus.Pause) -> [Change] {
        guard self[name] != nil, !statuses.isPaused(name) else { return [] }
        return statuses.update(name) { $0.pause = pause }
    }

    /// Ends a pause. A recurring schedule skips the times that have passed, unless its policy is `all`.
    package mutating func resume(_ name: String, at now: Timestamp) -> [Change] {
        guard let schedule = self[name], statuses.isPaused(name) else { return [] }
        let changes: [Change] = statuses.update(name) { $0.pause = nil }
        let skipsTimes: Bool = schedule.nextDueTime <= now && schedule.missedPolicy != .all
        guard skipsTimes, let next = schedule.rule.next(after: now) else { return changes }
        return changes + advance(schedule, to: next)
    }

    /// Returns the failed firing of a one-time schedule, even if another one has since taken its name.
    package func repeatableFailure(of name: String) -> Firing? {
        self[name]?.isOneTime == false ? nil : statuses[name].failedFiring
    }

    /// Stores a firing with the action and input of `repeatableFailure` or of the schedule. It has the due
    /// time of the last firing if that one failed, and is otherwise due now.
    /// - Returns: No changes if there is neither, or if an unfinished firing prevents another.
    package mutating func addFiring(of name: String, at now: Timestamp, keySeed: [UInt8]? = nil) -> [Change] {
        guard let call = repeatableFailure(of: name)?.invocation ?? self[name]?.invocation else { return [] }
        guard admitsFiring(of: name) else { return [] }
        let failedTime: Timestamp? = statuses[name].failedFiring?.dueTime
        guard !firingList.unfinished(of: name).contains(where: { $0.dueTime == failedTime }) else {
            return []
        }
        let time: Timestamp = failedTime ?? now
        // `ScheduleStatuses.holds` would make a firing with a later start wait for the end of the pause.
        let start: Timestamp = statuses[name].pause.map { min(now, max($0.time, time)) } ?? now
        let firing = Firing(
            number: firingList.nextNumber, schedule: name, action: call.action, input: call.input,
            dueTime: time, startedAt: start, keyIncludesWorkID: true, keySeed: keySeed)
        firingList.append(firing)
        return markStarted(firing)
    }

    /// Stores a firing for a past time of a recurring schedule, with the key that it would have had then.
    /// - Returns: No changes if an unfinished firing prevents another.
    package mutating func addFiring(of name: String, for time: Timestamp, at now: Timestamp) -> [Change] {
        guard let schedule = self[name], admitsFiring(of: name) else { return [] }
        let unfinished: [Firing] = firingList.unfinished(of: name)
        guard unfinished.count < Self.firingsMax, !unfinished.contains(where: { $0.dueTime == time }) else {
            return []
        }
        var firing: Firing = makeFiring(of: schedule, dueAt: time, at: now)
        firing.seedKey(after: [], isOneTime: schedule.isOneTime)
        firingList.append(firing)
        return markStarted(firing)
    }

    private func admitsFiring(of name: String) -> Bool {
        let runningMax: Int = self[name]?.overlap == .allow ? Self.firingsMax : 1
        return firingList.unfinished(of: name).count { !statuses.holds($0) } < runningMax
    }

    /// Returns a schedule's unfinished firings that this activation is not running, and that no pause holds.
    package func interruptedFirings(of name: String) -> [Firing] {
        firingList.unfinished(of: name).filter { !isAttempted($0) && !statuses.holds($0) }
    }

    // MARK: Changed code

    /// The invocations of all schedules and unfinished firings.
    package var pendingInvocations: [Invocation] {
        schedules.values.map(\.invocation) + firings.filter { $0.outcome == .running }.map(\.invocation)
    }

    /// The reason why the deployed code cannot run one of the pending invocations, or nil if none is blocked.
    package var blockedReason: String? {
        if let name = missingDeclarations.filter({ self[$0]?.isDeclared == true }).min() {
            return "a schedule cannot fire: the code does not declare the schedule \"\(name)\""
        }
        guard !blockedInvocations.isEmpty else { return nil }
        return pendingInvocations.compactMap { blockedInvocations[$0] }.min()
    }

    /// Returns the invocations that could fire next: the first interrupted firing and the earliest due
    /// schedule.
    package func candidates(at now: Timestamp) -> [Invocation] {
        [firstInterruptedFiring?.invocation, firstDue(at: now)?.invocation].compactMap { $0 }
    }

    /// Prevents an invocation from firing until the actor is next activated. Its schedules remain stored and
    /// keep their due times.
    package mutating func block(_ invocation: Invocation, because reason: String) {
        blockedInvocations[invocation] = reason
    }

    /// Marks a schedule's unfinished firings as failed if the deployed code cannot run them. Called when the
    /// schedule is cancelled.
    package mutating func endBlockedFirings(of name: String) -> [Change] {
        firings.filter { $0.schedule == name && $0.outcome == .running }.flatMap { firing in
            blockedInvocations[firing.invocation].map { end(firing, .failed($0), at: firing.startedAt) } ?? []
        }
    }

    /// Maps the action name of every schedule and firing through `name`. The stored items are not changed.
    package mutating func renameActions(_ name: (String) -> String) {
        for (id, schedule) in schedules { schedules[id]?.action = name(schedule.action) }
        firingList.renameActions(name)
        statuses.renameActions(name)
    }

    // MARK: Storage

    /// Loads a stored item. Items must be loaded in identifier order.
    /// - Parameter keepsInput: Pass false for a table that is only described, and never fires or is stored.
    package mutating func restore(id: [UInt8], value: [UInt8], keepsInput: Bool = true) throws(WireError) {
        if id.first == 0 {
            var schedule = try Schedule.decode(value)
            if !keepsInput { schedule.input = [] }
            store(schedule)
        } else if id.first == ScheduleStatuses.idPrefix {
            statuses.store(try ScheduleStatus.decode(value), id: id)
        } else {
            firingList.append(try Firing.decode(value))
        }
    }

    package static func id(_ name: String) -> [UInt8] { [0] + Array(name.utf8) }
}
