import ApusBase

/// The facts about a schedule that its code does not declare, and that a new declaration therefore keeps.
package struct ScheduleStatus: Hashable, Sendable {
    /// The first encoding version. Schedules and firings, which share the item space, use other ones.
    package static let version: UInt8 = 3

    package struct Pause: Hashable, Sendable {
        package var time: Timestamp
        package var requester: String
        package var reason: String

        package init(at time: Timestamp, by requester: String, reason: String) {
            self.time = time
            self.requester = requester
            self.reason = reason
        }
    }

    package var pause: Pause?
    /// The newest firing that completed or failed, without its output. A failed firing keeps its input, so
    /// that an operator can repeat a one-time schedule.
    package var lastFiring: Firing?
    /// Whether the last call of `onWake` declared the schedule.
    package var isDeclaredOnWake: Bool = false

    package var failedFiring: Firing? {
        guard case .failed? = lastFiring?.outcome else { return nil }
        return lastFiring
    }

    func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 64)
        writer.bool(isDeclaredOnWake)
        writer.optional(pause) { writer, pause in
            writer.varint(pause.time.rawValue)
            writer.string(pause.requester)
            writer.string(pause.reason)
        }
        writer.optional(lastFiring) { $0.blob($1.encoded()) }
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8]) throws(WireError) -> ScheduleStatus {
        var reader = try ByteReader(versioned: bytes, "schedule status", newest: Self.version)
        var status = ScheduleStatus()
        status.isDeclaredOnWake = try reader.bool()
        status.pause = try reader.optional { reader throws(WireError) in
            let time = Timestamp(rawValue: try reader.varint())
            return Pause(at: time, by: try reader.string(), reason: try reader.string())
        }
        status.lastFiring = try reader.optional { reader throws(WireError) in
            try Firing.decode(reader.blob())
        }
        try reader.finish()
        return status
    }
}

/// The statuses of an actor's schedules. A status with only default values is not stored.
package struct ScheduleStatuses: Sendable {
    static let idPrefix: UInt8 = 2

    private var statuses: [[UInt8]: ScheduleStatus] = [:]
    private var failedIDs: Set<[UInt8]> = []

    package subscript(name: String) -> ScheduleStatus { statuses[Self.id(name)] ?? ScheduleStatus() }

    package var hasFailure: Bool { !failedIDs.isEmpty }

    var failedFirings: [Firing] { failedIDs.compactMap { statuses[$0]?.lastFiring } }

    func isPaused(_ name: String) -> Bool { !statuses.isEmpty && self[name].pause != nil }

    /// Returns whether an unfinished firing was queued during its schedule's pause, and waits for the end of
    /// that pause. A pause admits no other firing except an operator's, for which `addFiring` sets an
    /// earlier start.
    func holds(_ firing: Firing) -> Bool {
        guard !statuses.isEmpty, let pause = self[firing.schedule].pause else { return false }
        return firing.startedAt > max(pause.time, firing.dueTime)
    }

    mutating func update(_ name: String, _ edit: (inout ScheduleStatus) -> Void) -> [ScheduleTable.Change] {
        let old: ScheduleStatus = self[name]
        var new: ScheduleStatus = old
        edit(&new)
        guard new != old else { return [] }
        let id: [UInt8] = Self.id(name)
        let isDefault: Bool = new == ScheduleStatus()
        store(isDefault ? nil : new, id: id)
        return [isDefault ? .delete(id: id) : .put(id: id, new.encoded())]
    }

    mutating func remove(_ name: String) -> [ScheduleTable.Change] { update(name) { $0 = ScheduleStatus() } }

    /// Stores a failure under the name `NAME.failed-NUMBER`, before the outcome of other work replaces it.
    ///
    /// A command for the original name therefore never repeats an input that later work may have superseded.
    mutating func keepUnderOwnName(_ failed: Firing) -> [ScheduleTable.Change] {
        let suffix: String = ".failed-\(failed.number)"
        var kept: Firing = failed
        kept.schedule = failed.schedule.prefix(bytes: Schedule.nameBytesMax - suffix.utf8.count) + suffix
        return update(kept.schedule) { $0.lastFiring = kept }
    }

    mutating func store(_ status: ScheduleStatus?, id: [UInt8]) {
        statuses[id] = status
        if status?.failedFiring == nil {
            failedIDs.remove(id)
        } else {
            failedIDs.insert(id)
        }
    }

    mutating func renameActions(_ name: (String) -> String) {
        for (id, status) in statuses {
            guard let action = status.lastFiring?.action else { continue }
            statuses[id]?.lastFiring?.action = name(action)
        }
    }

    private static func id(_ name: String) -> [UInt8] { [idPrefix] + Array(name.utf8) }
}
