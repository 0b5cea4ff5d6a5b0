import ApusBase

/// The schedules that the code states again on each activation: in the kind's `Schedules`, or in `onWake`.
extension ScheduleTable {
    /// Whether a schedule is missing or differs from its declaration.
    package func isOutdated(by declarations: [Schedule]) -> Bool {
        declarations.contains { self[$0.name]?.hasSameDefinition(as: $0) != true }
    }

    /// Adds the declared schedules, and replaces any others with their names.
    /// - Parameter start: Returns the time after which a new schedule is first due. A replacement instead
    ///   continues from `now`, because the replaced schedule fires for the earlier times.
    package mutating func apply(
        _ declarations: [Schedule], since start: (Schedule) -> Timestamp, at now: Timestamp
    ) -> [Change] {
        var replaced: [[UInt8]: Schedule] = [:]
        var changes: [Change] = []
        for var schedule in declarations {
            let old: Schedule? = self[schedule.name]
            if old?.hasSameDefinition(as: schedule) == true { continue }
            let origin: Timestamp = old == nil ? min(start(schedule), now) : now
            if case .every(let interval, _) = schedule.rule { schedule.rule = .every(interval, from: origin) }
            guard let next = schedule.rule.next(after: origin) else { continue }
            schedule.nextDueTime = next
            replaced[Self.id(schedule.name)] = old
            changes += set(schedule)
        }
        return changes + preserveDueTimes(of: replaced, at: now)
    }

    /// Blocks the earliest due schedule if it was declared and no longer is. It keeps its due time.
    /// - Returns: Whether a schedule was blocked.
    package mutating func blockIfMissing(from declarations: [Schedule], at now: Timestamp) -> Bool {
        guard let due = firstDue(at: now), due.isDeclared else { return false }
        guard !declarations.contains(where: { $0.name == due.name }) else { return false }
        missingDeclarations.insert(due.name)
        return true
    }

    /// Whether a firing of a declared schedule has begun and not ended.
    package var isFiringDeclaration: Bool {
        firings.contains { firingList.attemptStart(of: $0) != nil && self[$0.schedule]?.isDeclared == true }
    }

    /// Whether there is an unfinished firing, or a schedule that a turn has set.
    package var preventsExpiry: Bool {
        if schedules.values.contains(where: { !$0.isDeclared }) { return true }
        return firings.contains { $0.outcome == .running && !statuses.holds($0) }
    }

    /// Preserves due times when `onWake` or a declaration replaces schedules, so that none is skipped.
    ///
    /// A schedule with an unchanged rule keeps its next due time. A replaced schedule that was due still
    /// fires. During a pause, only a schedule with `missed: .all` does so, after the pause has ended.
    ///
    /// A declaration's new input applies only to later times, except for those that exceed the queue's limit.
    /// The input from `onWake` applies at once, because that hook usually runs when a time is already due.
    /// - Parameter earlier: the schedules before the replacement.
    package mutating func preserveDueTimes(of earlier: [[UInt8]: Schedule], at now: Timestamp) -> [Change] {
        var changes: [Change] = []
        for old in earlier.values.sorted(by: { $0.isDue(before: $1) }) {
            guard var declared = schedules[Self.id(old.name)], declared != old else { continue }
            let keepsBacklog: Bool = old.missedPolicy == .all && declared.missedPolicy == .all
            // A one-time schedule that replaces waiting work must not be skipped.
            var replacesWaitingWork: Bool = old.isOneTime && old.overlap == .queue && declared.isOneTime
            let mustFire: Bool = old.nextDueTime <= now && (keepsBacklog || !statuses.isPaused(old.name))
            if declared.action == old.action, declared.hasSameRule(as: old) {
                store(old)
                if mustFire, declared.isDeclared, declared.input != old.input {
                    changes += queueDueFirings(of: old.name, at: now)
                }
                declared.rule = old.rule
                if let advanced = self[old.name] { declared.nextDueTime = advanced.nextDueTime }
            } else if mustFire {
                store(old)
                changes += queueDueFirings(of: old.name, at: now)
                if let dropped = self[old.name]?.nextDueTime, dropped <= now {
                    warnings.append(.droppedTimes(schedule: old.name, from: dropped))
                }
                replacesWaitingWork = false
            }
            if replacesWaitingWork { declared.overlap = .queue }
            store(declared)
            changes.append(.put(id: Self.id(old.name), declared.encoded()))
        }
        return changes
    }

    /// Converts a schedule's overdue occurrences to stored firings that `processNextDue` runs later, so that
    /// they survive the schedule's replacement. The times beyond `firingsMax` remain due.
    private mutating func queueDueFirings(of name: String, at now: Timestamp) -> [Change] {
        // `ScheduleStatuses.holds` needs a start after the pause and the due time, which can equal `now`.
        let start: Timestamp = statuses.isPaused(name) ? now + .microseconds(1) : now
        var changes: [Change] = []
        var room: Int = Self.firingsMax - heldFirings(of: name).count
        while let schedule = self[name], schedule.nextDueTime <= now, room > 0 {
            room -= 1
            switch takeDueTime(of: schedule, at: now) {
            case .pass(let passed): changes += passed
            case .fire(var firing, let advanced):
                firing.startedAt = start
                firingList.append(firing)
                changes += advanced + markStarted(firing)
            }
        }
        return changes
    }
}

extension Schedule {
    /// Returns the ID of the partition's item that stores when this declaration started. The ID depends on
    /// the rule, so that a changed rule never applies to the time before its deploy.
    package func startItemID(kind: String) -> [UInt8] {
        var encodedRule = ByteWriter(capacity: 64)
        rule.write(to: &encodedRule)
        var writer = ByteWriter(capacity: 64)
        writer.string(kind)
        writer.string(name)
        writer.fixed(XXH64.hash(encodedRule.bytes))
        return writer.bytes
    }
}
