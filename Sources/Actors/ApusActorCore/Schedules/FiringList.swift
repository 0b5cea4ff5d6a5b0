import ApusBase

/// An actor's unfinished and recent firings, and this activation's attempts to run them.
struct FiringList: Sendable {
    /// The firings, ordered by number.
    private(set) var all: [Firing] = []
    /// When this activation began its attempt of each firing that has not ended, by the firing's number.
    private var attemptStarts: [UInt64: Timestamp] = [:]

    var nextNumber: UInt64 { (all.last?.number ?? 0) + 1 }

    func unfinished(of schedule: String) -> [Firing] {
        all.filter { $0.outcome == .running && $0.schedule.utf8.elementsEqual(schedule.utf8) }
    }

    /// Returns nil if this activation is not running the firing.
    func attemptStart(of firing: Firing) -> Timestamp? { attemptStarts[firing.number] }

    /// Adds a firing whose number is higher than all others.
    mutating func append(_ firing: Firing) { all.append(firing) }

    mutating func beginAttempt(of firing: Firing, at now: Timestamp) { attemptStarts[firing.number] = now }

    mutating func endAttempt(of firing: Firing) { attemptStarts[firing.number] = nil }

    /// Stores a firing with its outcome, and deletes the oldest ended firings beyond the limit.
    mutating func end(
        _ firing: Firing, _ outcome: Firing.Outcome, at now: Timestamp
    ) -> [ScheduleTable.Change] {
        endAttempt(of: firing)
        all.removeAll { $0.number == firing.number }
        var ended: Firing = firing
        ended.end(outcome, at: now)
        all.insert(ended, at: all.firstIndex { $0.number > ended.number } ?? all.endIndex)
        var changes: [ScheduleTable.Change] = [Self.put(ended)]
        while all.count > ScheduleTable.firingsMax,
            // Always keep the last firing, because the next number is derived from it.
            let old = all.dropLast().firstIndex(where: { $0.outcome != .running })
        {
            changes.append(.delete(id: Self.id(all.remove(at: old).number)))
        }
        return changes
    }

    mutating func renameActions(_ name: (String) -> String) {
        for index in all.indices { all[index].action = name(all[index].action) }
    }

    static func put(_ firing: Firing) -> ScheduleTable.Change {
        .put(id: id(firing.number), firing.encoded())
    }

    private static func id(_ number: UInt64) -> [UInt8] {
        [1] + withUnsafeBytes(of: number.bigEndian) { Array($0) }
    }
}
