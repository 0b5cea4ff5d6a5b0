import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol

/// Reads an actor's schedules, and loads their stored inputs one at a time.
struct ScheduleReader {
    let table: ScheduleTable
    /// The source of the inputs, or nil if `table` has them.
    private let storage: StoredItems?

    init(_ actor: DescribedActor) throws {
        table = try actor.liveActor?.parts.schedules.table ?? ScheduleTable(actor.storage, keepsInputs: false)
        storage = actor.wholeActor == nil ? actor.storage : nil
    }

    var sortedByName: [Schedule] {
        table.schedules.values.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }

    /// Returns a schedule of `table` with its input.
    /// - Throws: `stream.expired` if the actor has since cancelled the schedule.
    func whole(_ schedule: Schedule) throws -> Schedule {
        guard let storage else { return schedule }
        guard let body = try storage.item(ScheduleTable.id(schedule.name), in: .schedule) else {
            throw ActorError(.streamExpired, "the schedules have changed while they were read; start again")
        }
        return try Schedule.decode(body)
    }
}

extension ListSchedules: ActorReader {
    private static let pageBytes: Int = 1 << 20

    func read(_ actor: DescribedActor) throws -> Output {
        let reader = try ScheduleReader(actor)
        var page = Output()
        var byteCount: Int = 0
        for schedule in reader.sortedByName {
            if let after, !after.utf8.lexicographicallyPrecedes(schedule.name.utf8) { continue }
            guard byteCount < Self.pageBytes else {
                page.next = page.schedules.last?.name
                break
            }
            let input: [UInt8] = try reader.whole(schedule).input
            var document = ScheduleDocument(schedule, in: reader.table)
            document.input = .encoded(input)
            page.schedules.append(document)
            byteCount += input.count
        }
        return page
    }
}
