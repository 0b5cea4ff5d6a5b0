import ApusActorCore
import ApusBase
import ApusProtocol
import Foundation

/// Scheduled actions.
///
/// A schedule takes effect when its turn commits, and survives restarts and failovers. Each firing commits
/// atomically with the action's changes. An interrupted asynchronous action restarts, as if a client had
/// retried the request.
///
/// ```swift
/// turn.schedule(after: .hours(2)) { $0.remind("call Ada") }
/// turn.schedule(cron: "30 2 * * *", timeZone: "Europe/Berlin") { $0.report() }
/// ```
extension Turn {
    /// Schedules an action to run once after a delay, and replaces any schedule with the same name.
    ///
    /// If an asynchronous action that was scheduled under this name is still running at the due time, the
    /// schedule waits for it. Only a schedule that `onWake` declares is skipped instead.
    /// - Returns: The schedule's name, for `cancelSchedule`.
    @discardableResult
    public mutating func schedule<Output>(
        after delay: Duration, named name: String? = nil, missed: MissedTimes = .once,
        _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) -> String {
        schedule(at: now + delay, named: name, missed: missed, action)
    }

    /// Schedules an action to run once at a time, or immediately if that time has passed.
    @discardableResult
    public mutating func schedule<Output>(
        at time: Timestamp, named name: String? = nil, missed: MissedTimes = .once,
        _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) -> String {
        let call = action(ActionsOf())
        scheduleNumber += 1
        func generateName() -> String {
            let actionName = (try? call.name.get()) ?? ""
            // The counter restarts in each activation, and two activations can have the same time. The
            // message number distinguishes them, because each one starts it from the log position.
            let suffix = String(instance.queues.mailbox.lastNumber, radix: 36)
            return "\(actionName.prefix(bytes: 64))@\(now.rawValue)-\(scheduleNumber)-\(suffix)"
        }
        let chosen = name ?? generateName()
        return addSchedule(call, chosen, missed, .queue) { .once(at: time) }
    }

    /// Schedules an action to run once at a date, or immediately if that date has passed.
    @discardableResult
    public mutating func schedule<Output>(
        at date: Date, named name: String? = nil, missed: MissedTimes = .once,
        _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) -> String {
        schedule(at: Timestamp(date), named: name, missed: missed, action)
    }

    /// Schedules an action to repeat at an interval of at least one second.
    ///
    /// Setting an identical schedule again has no effect. For a schedule that every actor of the kind needs,
    /// declare an ``ActorInterval`` instead.
    /// - Parameters:
    ///   - interval: The time between firings, and before the first firing.
    ///   - name: The schedule's name, which replaces any schedule with that name. The default is the action's
    ///     name. Outside `onWake`, an unnamed schedule fails the turn if it would replace another input.
    ///   - missed: The policy for times that were missed during downtime.
    ///   - overlap: The policy for a time at which the previous asynchronous action is still running.
    ///   - action: The action and its input.
    @discardableResult
    public mutating func schedule<Output>(
        every interval: Duration, named name: String? = nil, missed: MissedTimes = .once,
        overlap: OverlappingTimes = .skip, _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) -> String {
        let now = now
        return addRepeatingSchedule(action(ActionsOf()), name, missed, overlap) {
            try ScheduleRule.repeating(interval, from: now)
        }
    }

    /// Schedules an action with a cron expression.
    ///
    /// When clocks change, a time that is skipped or occurs twice fires once. A schedule with `*` as its hour
    /// fires in every hour that elapses.
    /// - Parameters:
    ///   - expression: The minute, hour, day of the month, month and day of the week.
    ///   - timeZone: The IANA name of the time zone.
    ///   - name: The schedule's name, which replaces any schedule with that name. The default is the action's
    ///     name. Outside `onWake`, an unnamed schedule fails the turn if it would replace another input.
    ///   - missed: The policy for times that were missed during downtime.
    ///   - overlap: The policy for a time at which the previous asynchronous action is still running.
    ///   - action: The action and its input.
    @discardableResult
    public mutating func schedule<Output>(
        cron expression: String, timeZone: String = "UTC", named name: String? = nil,
        missed: MissedTimes = .once, overlap: OverlappingTimes = .skip,
        _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) -> String {
        addRepeatingSchedule(action(ActionsOf()), name, missed, overlap) {
            try ScheduleRule.cron(expression, timeZone: timeZone)
        }
    }

    /// Cancels the schedule with this name, if there is one. The turn fails if the kind declares it.
    public mutating func cancelSchedule(_ name: String) {
        // Also cancel under the former name. Check renamed actions too, because a repeating schedule is named
        // after its action by default.
        let names = instance.kind.storedNames
        if let former = names.schedules[name] ?? names.actions[name] {
            effects.schedules.append(.cancel(former))
        }
        effects.schedules.append(.cancel(name))
    }

    private mutating func addRepeatingSchedule<Output>(
        _ call: ActionCall<Output>, _ name: String?, _ missed: MissedTimes, _ overlap: OverlappingTimes,
        _ rule: () throws -> ScheduleRule
    ) -> String {
        let chosen = name ?? (try? call.name.get()) ?? ""
        if name == nil, effects.schedules.contains(where: { $0.name == chosen && $0.isSet }) {
            // Fail the turn, because this schedule would silently replace one that the same turn has set.
            deferredError = ActorError(
                .scheduleUnnamed,
                """
                action "\(chosen)" is scheduled twice; give each schedule a name with schedule(…, \
                named: …)
                """)
        }
        if name == nil, case let current = instance.kind.storedNames.actions.currentName(of: chosen),
            current != chosen
        {
            effects.schedules.append(.cancel(current))
        }
        return addSchedule(call, chosen, missed, overlap, isUnnamed: name == nil, rule)
    }

    private mutating func addSchedule<Output>(
        _ call: ActionCall<Output>, _ name: String, _ missed: MissedTimes, _ overlap: OverlappingTimes,
        isUnnamed: Bool = false, _ rule: () throws -> ScheduleRule
    ) -> String {
        do {
            guard 1...Schedule.nameBytesMax ~= name.utf8.count else {
                throw ActorError(
                    .scheduleInvalid, "a schedule name must be 1 to \(Schedule.nameBytesMax) bytes long")
            }
            let rule = try rule()
            let next: Timestamp? =
                if case .once(let time) = rule {
                    max(time, now)
                } else {
                    rule.next(after: now)
                }
            guard let next else {
                throw ActorError(
                    .scheduleInvalid, "the schedule \(rule.description) would never fire")
            }
            let stored = instance.kind.storedNames.schedules[name] ?? name
            // Remove any duplicate that an earlier release stored under the new name without declaring the
            // rename.
            if stored != name { effects.schedules.append(.cancel(name)) }
            let schedule = Schedule(
                name: stored, action: try call.name.get(), input: try call.input.get(), rule: rule,
                missed: missed, overlap: overlap, next: next)
            let input: TypedJSON? = isUnnamed ? TypedJSON(schedule.input, as: call.inputType) : nil
            effects.schedules.append(.set(schedule, replacingOnly: input))
        } catch let fault as ScheduleRule.Fault {
            deferredError = ActorError(.scheduleInvalid, fault.description)
        } catch { deferredError = error }
        return name
    }
}

/// A turn's change to its actor's schedules.
package enum ScheduleChange: Sendable {
    /// An unnamed schedule may replace only a schedule with its action and the input `replacingOnly`.
    case set(Schedule, replacingOnly: TypedJSON? = nil)
    case cancel(String)

    /// The change as `onWake` makes it. That hook declares the current schedules, so it may replace any
    /// input. After a crash, it asks for the work of an unfinished one-time firing again, which must not
    /// run twice.
    var declaredOnWake: Self {
        guard case .set(var schedule, _) = self else { return self }
        if schedule.isOneTime { schedule.overlap = .skip }
        return .set(schedule)
    }

    package var name: String {
        switch self {
        case .set(let schedule, _): schedule.name
        case .cancel(let name): name
        }
    }

    var isSet: Bool {
        guard case .set = self else { return false }
        return true
    }
}
