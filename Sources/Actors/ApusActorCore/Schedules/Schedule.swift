import ApusBase

/// Controls how a schedule handles the firings that it missed, for example during downtime.
///
/// Pass it as the `missed` argument when you create a schedule. The default is `once`.
public enum MissedTimes: UInt8, Codable, Sendable, CaseIterable {
    /// Fires once, for the most recent missed time.
    case once = 1
    /// Fires for every missed time. Unless overlaps are allowed, each firing waits for the previous one.
    case all
    /// Skips missed times. A firing that is at most one minute late still runs.
    case none
}

/// Controls what happens when a schedule is due while its previous asynchronous action is still running.
///
/// Pass it as the `overlap` argument when you create a repeating schedule. The default is `skip`.
public enum OverlappingTimes: UInt8, Codable, Sendable, CaseIterable {
    /// Skips the new firing.
    case skip = 1
    /// Starts the new firing after the previous one has finished.
    case queue
    /// Runs the firings concurrently.
    case allow
}

/// A scheduled action of an actor, either one-time or recurring.
package struct Schedule: Hashable, Sendable {
    /// The newest encoding version. It has the fields of version 1, and is written when `isDeclared` is true.
    /// Versions 2 and 3 are unused.
    package static let version: UInt8 = 4
    package static let inputBytesMax: Int = 64 << 10
    /// The maximum UTF-8 length of a name.
    package static let nameBytesMax = 128

    /// The schedule's name, which is unique within the actor.
    package var name: String
    package var action: String
    /// The action's input as JSON.
    package var input: [UInt8]
    package var rule: ScheduleRule
    package var missedPolicy: MissedTimes
    package var overlap: OverlappingTimes
    package var nextDueTime: Timestamp
    /// Whether the schedule comes from its kind's `Schedules`, and not from a turn.
    package var isDeclared: Bool = false

    package init(
        name: String, action: String, input: [UInt8], rule: ScheduleRule, missed: MissedTimes = .once,
        overlap: OverlappingTimes = .skip, next: Timestamp
    ) {
        self.name = name
        self.action = action
        self.input = input
        self.rule = rule
        self.missedPolicy = missed
        self.overlap = overlap
        self.nextDueTime = next
    }

    package var isOneTime: Bool {
        guard case .once = rule else { return false }
        return true
    }

    var invocation: ScheduleTable.Invocation { .init(action: action, input: input) }

    /// Orders schedules by their next time, then by name.
    func isDue(before other: Schedule) -> Bool {
        nextDueTime == other.nextDueTime
            ? name.utf8.lexicographicallyPrecedes(other.name.utf8) : nextDueTime < other.nextDueTime
    }

    /// Returns whether both schedules have the same definition, ignoring their next due times.
    func hasSameDefinition(as other: Schedule) -> Bool {
        hasSameRule(as: other) && action == other.action && input == other.input
            && missedPolicy == other.missedPolicy
            && overlap == other.overlap && isDeclared == other.isDeclared
    }

    func hasSameRule(as other: Schedule) -> Bool {
        switch (rule, other.rule) {
        case (.every(let interval, _), .every(let wanted, _)): interval == wanted
        default: rule == other.rule
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: isDeclared ? Self.version : 1, capacity: input.count + 64)
        writer.string(name)
        writer.string(action)
        writer.blob(input)
        rule.write(to: &writer)
        writer.byte(missedPolicy.rawValue)
        writer.byte(overlap.rawValue)
        writer.varint(nextDueTime.rawValue)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Schedule {
        var reader = ByteReader(bytes)
        let version: UInt8 = try reader.checkVersion(of: "schedule", newest: Self.version)
        guard version == 1 || version == Self.version else {
            throw .unknown(what: "schedule version", value: UInt64(version))
        }
        let name = try reader.string()
        let action = try reader.string()
        let input = try reader.blob()
        let rule = try ScheduleRule.read(&reader)
        let missed = try reader.byte()
        let overlap = try reader.byte()
        guard let missed = MissedTimes(rawValue: missed), let overlap = OverlappingTimes(rawValue: overlap)
        else { throw .invalid("invalid policy for missed or overlapping firings") }
        let next = Timestamp(rawValue: try reader.varint())
        try reader.finish()
        var schedule = Schedule(
            name: name, action: action, input: input, rule: rule, missed: missed, overlap: overlap, next: next
        )
        schedule.isDeclared = version == Self.version
        return schedule
    }
}

/// One execution of a schedule.
package struct Firing: Hashable, Sendable {
    /// The newest encoding version. Version 2 has the same fields as version 1, and is written when
    /// `keyIncludesWorkID` is true. Version 4 appends `keySeed` and `hasChanged`. Version 3 identifies a
    /// `ScheduleStatus`.
    package static let version: UInt8 = 4
    /// The maximum size of a stored output. Larger outputs are dropped.
    package static let outputBytesMax = 1 << 10
    private static let textBytesMax = 1 << 10

    package enum Outcome: Hashable, Sendable {
        /// The action has started, and no outcome has been recorded yet.
        case running
        /// The action succeeded. `output` is its JSON result, or nil if that was too large to store.
        case completed(output: [UInt8]?)
        case failed(String)
        /// The firing was skipped because the previous one was still running.
        case skipped
    }

    /// The firing's number within its actor, starting at 1.
    package var number: UInt64
    package var schedule: String
    package var action: String
    /// The input as JSON. It is cleared when the firing ends.
    package var input: [UInt8]
    /// The scheduled time.
    package var dueTime: Timestamp
    package var startedAt: Timestamp
    package var endedAt: Timestamp?
    package var outcome = Outcome.running
    /// Whether the idempotency key includes `workID`. It is false for firings that started before format
    /// version 3, so that their keys do not change.
    package var keyIncludesWorkID = false
    /// The only bytes from which the idempotency key is derived, besides the actor's address and the action.
    /// Nil for a firing that started before format version 11, whose key also depends on its number.
    package var keySeed: [UInt8]?
    /// Whether the asynchronous action of a failed firing had made a change. Nil for other outcomes, or if
    /// that is unknown. It is stored only together with `keySeed`.
    package var hasChanged: Bool?

    var invocation: ScheduleTable.Invocation { .init(action: action, input: input) }

    /// The schedule name, due time and input hash, for use in the idempotency key. They keep the key unique
    /// if firing numbers are reused after a restore. Nil unless `keyIncludesWorkID` is set.
    package var workID: [UInt8]? {
        guard keyIncludesWorkID else { return nil }
        var writer = ByteWriter(capacity: 48)
        writer.string(schedule)
        writer.varint(dueTime.rawValue)
        writer.fixed(XXH64.hash(input))
        return writer.bytes
    }

    /// Derives `keySeed` from the schedule's name and the due time, which a restore does not change.
    ///
    /// Only a one-time schedule adds its input. A time of a repeating schedule is the same work with any
    /// input, and can fire with another one after a deploy and a restore.
    /// - Parameter earlier: The recent firings. While a test freezes the clock, some can have the same time.
    mutating func seedKey(after earlier: [Firing], isOneTime: Bool) {
        var writer = ByteWriter(capacity: 48)
        writer.string(schedule)
        writer.varint(dueTime.rawValue)
        if isOneTime { writer.fixed(XXH64.hash(input)) }
        writer.varint(earlier.count { $0.dueTime == dueTime && $0.schedule == schedule })
        keySeed = writer.bytes
    }

    mutating func end(_ outcome: Outcome, at time: Timestamp) {
        self.outcome = outcome
        endedAt = time
        input = []
        keyIncludesWorkID = false
        if hasChanged == nil { keySeed = nil }
        switch outcome {
        case .completed(let output?) where output.count > Self.outputBytesMax:
            self.outcome = .completed(output: nil)
        case .failed(let text) where text.utf8.count > Self.textBytesMax:
            self.outcome = .failed(String(text.prefix(Self.textBytesMax / 4)) + "…")
        default: break
        }
    }

    func encoded() -> [UInt8] {
        var version: UInt8 = keyIncludesWorkID ? 2 : 1
        if keySeed != nil { version = 4 }
        var writer = ByteWriter(version: version, capacity: input.count + 64)
        writer.varint(number)
        writer.string(schedule)
        writer.string(action)
        writer.blob(input)
        writer.varint(dueTime.rawValue)
        writer.varint(startedAt.rawValue)
        writer.optional(endedAt) { $0.varint($1.rawValue) }
        switch outcome {
        case .running: writer.byte(1)
        case .completed(let output):
            writer.byte(2)
            writer.optional(output) { $0.blob($1) }
        case .failed(let text):
            writer.byte(3)
            writer.string(text)
        case .skipped: writer.byte(4)
        }
        if let keySeed {
            writer.blob(keySeed)
            writer.optional(hasChanged) { $0.bool($1) }
        }
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8]) throws(WireError) -> Firing {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "schedule firing", newest: Self.version)
        guard version != ScheduleStatus.version else {
            throw .invalid("a firing has the version of a status")
        }
        let number = try reader.varint().validatedCounter("a firing's number")
        var firing = Firing(
            number: number, schedule: try reader.string(), action: try reader.string(),
            input: try reader.blob(), dueTime: Timestamp(rawValue: try reader.varint()),
            startedAt: Timestamp(rawValue: try reader.varint()))
        firing.keyIncludesWorkID = version > 1
        firing.endedAt = try reader.optional { reader throws(WireError) in
            Timestamp(rawValue: try reader.varint())
        }
        switch try reader.byte() {
        case 1: firing.outcome = .running
        case 2:
            let output = try reader.optional { reader throws(WireError) in try reader.blob() }
            firing.outcome = .completed(output: output)
        case 3: firing.outcome = .failed(try reader.string())
        case 4: firing.outcome = .skipped
        case let tag: throw .unknown(what: "firing outcome", value: UInt64(tag))
        }
        if version > 3 {
            firing.keySeed = try reader.blob()
            firing.hasChanged = try reader.optional { reader throws(WireError) in try reader.bool() }
        }
        try reader.finish()
        return firing
    }
}
