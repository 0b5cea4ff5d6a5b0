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
    /// The running and recent firings, ordered by number.
    package private(set) var firings: [Firing] = []
    package private(set) var statuses: ScheduleStatuses = ScheduleStatuses()
    /// When this activation began its attempt of each firing that has not ended, by the firing's number.
    private var attemptStarts: [UInt64: Timestamp] = [:]

    /// The invocations that the deployed code cannot run, each with a message that explains why.
    private var blockedInvocations: [Invocation: String] = [:]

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

    package var isEmpty: Bool { schedules.isEmpty && firings.isEmpty }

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

    private mutating func store(_ schedule: Schedule) {
        let id = Self.id(schedule.name)
        let replaced = schedules.updateValue(schedule, forKey: id)
        if let replaced { dueOrder.remove(DueTime(time: replaced.nextDueTime, id: id)) }
        dueOrder.insert(DueTime(time: schedule.nextDueTime, id: id))
    }

    /// Preserves due times when `onWake` redeclares existing schedules, so that no firing is skipped.
    ///
    /// A schedule with an unchanged rule keeps its next due time. A replaced schedule that was due still
    /// fires.
    /// - Parameter earlier: the schedules before `onWake`.
    package mutating func preserveDueTimes(
        of earlier: [[UInt8]: Schedule], at now: Timestamp, includingWorkID: Bool = false
    ) -> [Change] {
        var changes: [Change] = []
        for old in earlier.values.sorted(by: { $0.isDue(before: $1) }) {
            guard var declared = schedules[Self.id(old.name)], declared != old else { continue }
            if declared.action == old.action, declared.hasSameRule(as: old) {
                declared.rule = old.rule
                declared.nextDueTime = old.nextDueTime
            } else if old.nextDueTime <= now, !statuses.isPaused(old.name) {
                store(old)
                changes += queueDueFirings(of: old.name, at: now, includingWorkID: includingWorkID)
            }
            store(declared)
            changes.append(.put(id: Self.id(old.name), declared.encoded()))
        }
        return changes
    }

    /// Converts a schedule's overdue occurrences to stored firings that `processNextDue` runs later, so that
    /// they survive the schedule's replacement.
    private mutating func queueDueFirings(
        of name: String, at now: Timestamp, includingWorkID: Bool
    ) -> [Change] {
        var changes: [Change] = []
        for _ in 0..<Self.firingsMax {
            guard let schedule = schedules[Self.id(name)], schedule.nextDueTime <= now else { break }
            switch begin(schedule, at: now, includingWorkID: includingWorkID) {
            case .pass(let passed): changes += passed
            case .fire(let firing, let advanced):
                attemptStarts[firing.number] = nil
                changes += advanced + markStarted(firing)
            }
        }
        return changes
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
        firing.outcome == .running && blockedInvocations[firing.invocation] == nil
    }

    /// The oldest firing that has no recorded outcome and is not running in this activation. It must be run
    /// again, unless it waits for another firing of its schedule.
    private var firstInterruptedFiring: Firing? {
        firings.first { isRunnable($0) && attemptStarts[$0.number] == nil && !waitsForAttempt($0) }
    }

    private func waitsForAttempt(_ firing: Firing) -> Bool {
        guard let schedule = self[firing.schedule], schedule.overlap != .allow else { return false }
        return unfinishedFirings(of: schedule.name).contains { attemptStarts[$0.number] != nil }
    }

    private func firstDue(at now: Timestamp) -> Schedule? {
        guard let next = earliest(where: mayFire), next.nextDueTime <= now else { return nil }
        return next
    }

    private func earliest(where isEligible: (Schedule) -> Bool) -> Schedule? {
        for due in dueOrder {
            if let schedule = schedules[due.id], isEligible(schedule) { return schedule }
        }
        return nil
    }

    /// Returns false if the schedule is paused, or if the deployed code cannot run its action.
    private func isEnabled(_ schedule: Schedule) -> Bool {
        blockedInvocations[schedule.invocation] == nil && !statuses.isPaused(schedule.name)
    }

    /// Returns whether the schedule is enabled, and does not wait for its previous firing.
    private func mayFire(_ schedule: Schedule) -> Bool {
        isEnabled(schedule) && !waitsForPreviousFiring(schedule)
    }

    /// Returns whether the schedule's next time stays due until its unfinished firings have ended.
    ///
    /// With `missed: .all`, a time that was due before the running attempt began was missed, and did not
    /// overlap that attempt. Later times wait behind it, because the schedule does not advance meanwhile.
    private func waitsForPreviousFiring(_ schedule: Schedule) -> Bool {
        switch schedule.overlap {
        case .allow: return false
        case .queue: return isRunning(schedule.name)
        case .skip:
            guard schedule.missedPolicy == .all else { return false }
            return unfinishedFirings(of: schedule.name).contains { firing in
                guard let start = attemptStarts[firing.number] else { return true }
                return schedule.nextDueTime <= start
            }
        }
    }

    private func isRunning(_ schedule: String) -> Bool { !unfinishedFirings(of: schedule).isEmpty }

    private func unfinishedFirings(of schedule: String) -> [Firing] {
        firings.filter { isRunnable($0) && $0.schedule.utf8.elementsEqual(schedule.utf8) }
    }

    /// The result of processing a due time.
    package enum DueResult: Sendable {
        /// Run the firing's action, and write the changes in the same record as the action's turn.
        case fire(Firing, [Change])
        /// The due time was skipped. Store the changes.
        case pass([Change])
    }

    /// Starts or skips the earliest due firing, or returns nil if none is due. `includingWorkID` sets a new
    /// firing's `keyIncludesWorkID`.
    package mutating func processNextDue(at now: Timestamp, includingWorkID: Bool = false) -> DueResult? {
        let due = firstDue(at: now)
        if let open = firstInterruptedFiring, open.dueTime <= due?.nextDueTime ?? now {
            // Repeat a firing whose outcome was not recorded.
            attemptStarts[open.number] = now
            return .fire(open, [])
        }
        guard let schedule = due else { return nil }
        return begin(schedule, at: now, includingWorkID: includingWorkID)
    }

    private mutating func begin(_ schedule: Schedule, at now: Timestamp, includingWorkID: Bool) -> DueResult {
        var time = schedule.nextDueTime
        var following = schedule.rule.next(after: schedule.nextDueTime)
        if schedule.missedPolicy != .all, let second = following, second <= now {
            time = schedule.rule.last(through: now, from: schedule.nextDueTime)
            following = schedule.rule.next(after: time)
        }
        var changes = advance(schedule, to: following)
        if schedule.missedPolicy == .none, now.since(time) > Self.missedThreshold {
            return .pass(changes + removeStatusIfEnded(schedule.name))
        }
        let firing = Firing(
            number: (firings.last?.number ?? 0) + 1, schedule: schedule.name, action: schedule.action,
            input: schedule.input, dueTime: time, startedAt: now, keyIncludesWorkID: includingWorkID)
        if schedule.overlap == .skip, isRunning(schedule.name), !waitsForPreviousFiring(schedule) {
            changes += storeFiring(firing, as: .skipped, at: now)
            return .pass(changes)
        }
        firings.append(firing)
        attemptStarts[firing.number] = now
        return .fire(firing, changes)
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
    package func markStarted(_ firing: Firing) -> [Change] {
        [.put(id: Self.id(firing.number), firing.encoded())]
    }

    /// Records the outcome of a firing.
    package mutating func end(_ firing: Firing, _ outcome: Firing.Outcome, at now: Timestamp) -> [Change] {
        attemptStarts[firing.number] = nil
        firings.removeAll { $0.number == firing.number }
        return storeFiring(firing, as: outcome, at: now)
    }

    /// Marks a firing as interrupted, so that this activation or a later one restarts it.
    package mutating func interrupt(_ firing: Firing) { attemptStarts[firing.number] = nil }

    private mutating func storeFiring(
        _ firing: Firing, as outcome: Firing.Outcome, at now: Timestamp
    ) -> [Change] {
        var firing = firing
        firing.end(outcome, at: now)
        firings.insert(firing, at: firings.firstIndex { $0.number > firing.number } ?? firings.endIndex)
        var changes: [Change] = [.put(id: Self.id(firing.number), firing.encoded())]
        while firings.count > Self.firingsMax,
            // Always keep the last firing, because the next number is derived from it.
            let old = firings.dropLast().firstIndex(where: { $0.outcome != .running })
        {
            changes.append(.delete(id: Self.id(firings.remove(at: old).number)))
        }
        return changes
    }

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

    /// Stores a firing's outcome in the status of its schedule, unless a newer firing has already ended.
    package mutating func noteOutcome(
        of firing: Firing, _ outcome: Firing.Outcome, at now: Timestamp
    ) -> [Change] {
        let name: String = firing.schedule
        if let known = statuses[name].lastFiring, known.number > firing.number {
            return removeStatusIfEnded(name)
        }
        var last: Firing = firing
        guard case .failed = outcome else {
            guard self[name] != nil else { return statuses.remove(name) }
            last.end(.completed(output: nil), at: now)
            return statuses.update(name) { $0.lastFiring = last }
        }
        last.end(outcome, at: now)
        last.input = firing.input
        var changes: [Change] = statuses.update(name) { $0.lastFiring = last }
        for old in endedFailures.dropLast(Self.endedFailuresMax) { changes += statuses.remove(old.schedule) }
        return changes
    }

    /// Removes the status of a cancelled schedule, unless the schedule has been declared again.
    package mutating func removeStatus(ofCancelled name: String) -> [Change] {
        self[name] == nil ? statuses.remove(name) : []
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

    /// Stores an additional firing that is due now, or repeats the failed firing of an ended schedule.
    /// - Returns: No changes if there is neither, or if an unfinished firing prevents another.
    package mutating func addFiring(of name: String, at now: Timestamp) -> [Change] {
        guard let call = self[name]?.invocation ?? statuses[name].failedFiring?.invocation else { return [] }
        let runningMax: Int = self[name]?.overlap == .allow ? Self.firingsMax : 1
        let running = firings.filter { $0.outcome == .running && $0.schedule.utf8.elementsEqual(name.utf8) }
        guard running.count < runningMax else { return [] }
        let firing = Firing(
            number: (firings.last?.number ?? 0) + 1, schedule: name, action: call.action, input: call.input,
            dueTime: now, startedAt: now, keyIncludesWorkID: true)
        firings.append(firing)
        return markStarted(firing)
    }

    /// Returns a schedule's unfinished firings that this activation is not running.
    package func interruptedFirings(of name: String) -> [Firing] {
        firings.filter {
            $0.outcome == .running && attemptStarts[$0.number] == nil
                && $0.schedule.utf8.elementsEqual(name.utf8)
        }
    }

    // MARK: Changed code

    /// The invocations of all schedules and unfinished firings.
    package var pendingInvocations: [Invocation] {
        schedules.values.map(\.invocation) + firings.filter { $0.outcome == .running }.map(\.invocation)
    }

    /// The reason why the deployed code cannot run one of the pending invocations, or nil if none is blocked.
    package var blockedReason: String? {
        blockedInvocations.isEmpty ? nil : pendingInvocations.compactMap { blockedInvocations[$0] }.min()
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
        for index in firings.indices { firings[index].action = name(firings[index].action) }
        statuses.renameActions(name)
    }

    // MARK: Storage

    /// Loads a stored item. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        if id.first == 0 {
            let schedule = try Schedule.decode(value)
            store(schedule)
        } else if id.first == ScheduleStatuses.idPrefix {
            statuses.store(try ScheduleStatus.decode(value), id: id)
        } else {
            firings.append(try Firing.decode(value))
        }
    }

    private static func id(_ name: String) -> [UInt8] { [0] + Array(name.utf8) }

    private static func id(_ number: UInt64) -> [UInt8] {
        [1] + withUnsafeBytes(of: number.bigEndian) { Array($0) }
    }
}

extension Firing {
    fileprivate var invocation: ScheduleTable.Invocation { .init(action: action, input: input) }
}

extension Schedule {
    fileprivate var invocation: ScheduleTable.Invocation { .init(action: action, input: input) }

    /// Orders schedules by their next time, then by name.
    fileprivate func isDue(before other: Schedule) -> Bool {
        nextDueTime == other.nextDueTime
            ? name.utf8.lexicographicallyPrecedes(other.name.utf8) : nextDueTime < other.nextDueTime
    }
}
