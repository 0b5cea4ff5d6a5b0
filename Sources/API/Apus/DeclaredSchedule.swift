import ApusActorCore
import ApusBase

/// A schedule with a cron expression that every actor of a kind has. Inside an actor, write `Cron`.
///
/// ```swift
/// struct Schedules: Declarations {
///     let close = Cron("59 23 L * *", timeZone: "Europe/Berlin", missed: .all) { $0.close() }
/// }
/// ```
///
/// A new or changed declaration also applies to existing actors, without waking them.
public struct ActorCron<Definition: DurableActor>: Sendable, DeclaredSchedule {
    package let identity: Identity = Identity()
    package let explicitName: String?
    let schedule: Result<Schedule, any Error>

    /// Declares a schedule. A node with an invalid declaration does not start.
    /// - Parameters:
    ///   - expression: The minute, hour, day of the month, month and day of the week.
    ///   - timeZone: The IANA name of the time zone.
    ///   - name: The schedule's name. The default is the name of the property.
    ///   - missed: The policy for times that were missed during downtime.
    ///   - overlap: The policy for a time at which the previous asynchronous action is still running.
    ///   - action: The action and its input.
    public init<Output>(
        _ expression: String, timeZone: String = "UTC", name: String? = nil, missed: MissedTimes = .once,
        overlap: OverlappingTimes = .skip, _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) {
        explicitName = name
        schedule = Result {
            let rule: ScheduleRule = try .cron(expression, timeZone: timeZone)
            try rule.rejectAbbreviation()
            return try Schedule(declaring: action(ActionsOf()), rule, missed, overlap)
        }
    }
}

/// A schedule with an interval that every actor of a kind has. Inside an actor, write `Every`.
///
/// ```swift
/// struct Schedules: Declarations { let refresh = Every(.minutes(5)) { $0.refresh() } }
/// ```
///
/// A new or changed declaration also applies to existing actors, without waking them.
public struct ActorInterval<Definition: DurableActor>: Sendable, DeclaredSchedule {
    package let identity: Identity = Identity()
    package let explicitName: String?
    let schedule: Result<Schedule, any Error>

    /// Declares a schedule. A node with an invalid declaration does not start.
    /// - Parameters:
    ///   - interval: The time between firings, and before the first firing. The minimum is one second.
    ///   - name: The schedule's name. The default is the name of the property.
    ///   - missed: The policy for times that were missed during downtime.
    ///   - overlap: The policy for a time at which the previous asynchronous action is still running.
    ///   - action: The action and its input.
    public init<Output>(
        _ interval: Duration, name: String? = nil, missed: MissedTimes = .once,
        overlap: OverlappingTimes = .skip, _ action: (ActionsOf<Definition>) -> ActionCall<Output>
    ) {
        explicitName = name
        schedule = Result {
            let rule: ScheduleRule = try .repeating(interval, from: Timestamp(rawValue: 0))
            return try Schedule(declaring: action(ActionsOf()), rule, missed, overlap)
        }
    }
}

/// A member of a kind's `Schedules`.
protocol DeclaredSchedule: NamedDeclaration {
    /// The schedule without its name and due time, or the reason why it is invalid.
    var schedule: Result<Schedule, any Error> { get }
}

extension Schedule {
    fileprivate init<Output>(
        declaring call: ActionCall<Output>, _ rule: ScheduleRule, _ missed: MissedTimes,
        _ overlap: OverlappingTimes
    ) throws {
        guard let first = rule.next(after: Timestamp(rawValue: 0)) else {
            throw SetupError("the schedule \(rule.description) would never fire")
        }
        self.init(
            name: "", action: try call.name.get(), input: try call.input.get(), rule: rule, missed: missed,
            overlap: overlap, next: first)
        isDeclared = true
        guard input.count <= Self.inputBytesMax else {
            throw SetupError("the input of a scheduled action can have at most \(Self.inputBytesMax) bytes")
        }
    }
}

extension DeclarationTable {
    /// Returns the group's schedules under their stored names.
    /// - Throws: A `SetupError` for the first invalid member.
    func schedules(storedAs names: StoredNames) throws(SetupError) -> [Schedule] {
        var schedules: [Schedule] = []
        for (name, member) in members {
            let place: String = "\(names.label).Schedules.\(name)"
            guard let declared = member as? any DeclaredSchedule else {
                throw SetupError("\(place) must be a `Cron` or an `Every`")
            }
            var schedule: Schedule
            do {
                schedule = try declared.schedule.get()
            } catch {
                throw SetupError("\(place): \(error)")
            }
            schedule.name = names.schedules[name] ?? name
            guard 1...Schedule.nameBytesMax ~= schedule.name.utf8.count else {
                throw SetupError("\(place): a name must be 1 to \(Schedule.nameBytesMax) bytes long")
            }
            guard !schedules.contains(where: { $0.name == schedule.name }) else {
                throw SetupError("\(place): another schedule has the name \"\(schedule.name)\"")
            }
            guard schedules.count < ScheduleTable.schedulesMax else {
                throw SetupError("\(place): an actor can have at most \(schedules.count) schedules")
            }
            schedules.append(schedule)
        }
        return schedules
    }
}

extension ActorKindDefinition {
    package func declaresSchedule(_ name: String) -> Bool { declaredSchedules.contains { $0.name == name } }
}
