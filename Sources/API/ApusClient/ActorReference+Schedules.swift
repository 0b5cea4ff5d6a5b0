import Apus
import ApusBase
import ApusProtocol

extension ActorReference {
    /// Returns the actor's schedules, ordered by their next time, without waking or creating the actor.
    public func schedules() async throws -> [ActorSchedule] {
        try requireUnambiguous(read: "schedules")
        let document = try await withUnwrappedErrors { try await connection.describe(address) }
        return try PayloadCoding.decode(SchedulesResponse.self, from: document.bytes).schedules ?? []
    }

    /// Returns the last 100 firings of the actor's schedules, newest first.
    public func firings() async throws -> [ActorFiring] {
        try requireUnambiguous(read: "firings")
        let document = try await withUnwrappedErrors { try await connection.firings(address) }
        return try PayloadCoding.decode(FiringsResponse.self, from: document.bytes).firings
    }
}

/// A scheduled action.
public struct ActorSchedule: Decodable, Hashable, Sendable {
    /// The schedule's name.
    public var name: String
    /// The name of the scheduled action.
    public var action: String
    /// A cron expression, `every …` or `once`.
    public var expression: String
    /// The schedule's time zone, if it has one.
    public var timeZone: String?
    /// The time at which the schedule is next due.
    public var next: Timestamp

    private enum CodingKeys: String, CodingKey {
        case name, action, timeZone, next
        case expression = "comes"
    }
}

/// One firing of a schedule.
public struct ActorFiring: Decodable, Hashable, Sendable {
    /// The schedule's name.
    public var schedule: String
    /// The name of the scheduled action.
    public var action: String
    /// The time at which the firing was due.
    public var due: Timestamp
    /// The time at which the action started.
    public var startedAt: Timestamp
    /// The time at which the action ended, if it has ended.
    public var endedAt: Timestamp?
    /// `running`, `completed`, `failed` or `skipped`.
    public var status: String
    /// The reason that the firing failed.
    public var reason: String?
}

private struct SchedulesResponse: Decodable { var schedules: [ActorSchedule]? }
private struct FiringsResponse: Decodable { var firings: [ActorFiring] }
