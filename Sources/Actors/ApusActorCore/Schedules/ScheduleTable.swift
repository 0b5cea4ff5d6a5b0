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
    /// The firings that this activation has started and not yet ended.
    private var activeFirings: Set<UInt64> = []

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
            } else if old.nextDueTime <= now {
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
                activeFirings.remove(firing.number)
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
        let next = earliest { blockedInvocations[$0.invocation] == nil }?.nextDueTime
        return [open, next].compactMap { $0 }.min()
    }

    private func isRunnable(_ firing: Firing) -> Bool {
        firing.outcome == .running && blockedInvocations[firing.invocation] == nil
    }

    /// The oldest firing that has no recorded outcome and is not running in this activation. It must be run
    /// again.
    private var firstInterruptedFiring: Firing? {
        firings.first { isRunnable($0) && !activeFirings.contains($0.number) }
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

    /// Returns false if the deployed code cannot run the schedule's action, or if the overlap policy is
    /// `queue` and the previous firing is still running.
    private func mayFire(_ schedule: Schedule) -> Bool {
        blockedInvocations[schedule.invocation] == nil
            && !(schedule.overlap == .queue && isRunning(schedule.name))
    }

    private func isRunning(_ schedule: String) -> Bool {
        firings.contains { isRunnable($0) && $0.schedule.utf8.elementsEqual(schedule.utf8) }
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
            activeFirings.insert(open.number)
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
        if schedule.missedPolicy == .none, now.since(time) > Self.missedThreshold { return .pass(changes) }
        let firing = Firing(
            number: (firings.last?.number ?? 0) + 1, schedule: schedule.name, action: schedule.action,
            input: schedule.input, dueTime: time, startedAt: now, keyIncludesWorkID: includingWorkID)
        if schedule.overlap == .skip, isRunning(schedule.name) {
            changes += storeFiring(firing, as: .skipped, at: now)
            return .pass(changes)
        }
        firings.append(firing)
        activeFirings.insert(firing.number)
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
        activeFirings.remove(firing.number)
        firings.removeAll { $0.number == firing.number }
        return storeFiring(firing, as: outcome, at: now)
    }

    /// Marks a firing as interrupted, so that this activation or a later one restarts it.
    package mutating func interrupt(_ firing: Firing) { activeFirings.remove(firing.number) }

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
    }

    // MARK: Storage

    /// Loads a stored item. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        if id.first == 0 {
            let schedule = try Schedule.decode(value)
            store(schedule)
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
