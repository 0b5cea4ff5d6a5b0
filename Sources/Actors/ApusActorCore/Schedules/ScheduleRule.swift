import ApusBase

/// Determines when a schedule fires.
package enum ScheduleRule: Hashable, Sendable {
    case once(at: Timestamp)
    case every(Duration, from: Timestamp)
    /// Fires according to a cron expression. `timeZone` is an IANA name or a UTC offset.
    case cron(CronExpression, timeZone: String)

    /// The minimum interval of a recurring schedule.
    package static let intervalMin = Duration.seconds(1)

    /// A user-facing description of an invalid rule.
    package struct Fault: Error, Hashable, CustomStringConvertible {
        package var description: String
    }

    package static func repeating(_ interval: Duration, from time: Timestamp) throws(Fault) -> ScheduleRule {
        guard interval >= intervalMin else {
            throw Fault(description: "a schedule interval must be at least one second, not \(interval)")
        }
        return .every(interval, from: time)
    }

    package static func cron(_ text: String, timeZone: String) throws(Fault) -> ScheduleRule {
        let timeZone = timeZone.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        guard ZoneDatabase.system.rules(for: timeZone) != nil else {
            throw Fault(
                description:
                    "unknown time zone \"\(timeZone.prefix(60))\"; use an IANA name such as Europe/Berlin")
        }
        do {
            return .cron(try CronExpression(text), timeZone: timeZone)
        } catch {
            throw Fault(description: error.description)
        }
    }

    /// Returns the first occurrence after `time`, or nil if there is none.
    package func next(after time: Timestamp) -> Timestamp? {
        switch self {
        case .once(let at): return at > time ? at : nil
        case .every(let interval, let start):
            guard time >= start else { return start + interval }
            let step = UInt64(interval.wholeMicroseconds)
            let (next, overflow) = step.multipliedReportingOverflow(
                by: (time.rawValue - start.rawValue) / step + 1)
            return overflow ? nil : start + .microseconds(Int64(clamping: next))
        case .cron(let expression, let name):
            guard let zone = ZoneDatabase.system.rules(for: name) else { return nil }
            return expression.next(after: time.seconds, in: zone).map(Timestamp.init(seconds:))
        }
    }

    /// Returns the occurrence in the second that begins at `time`, because users omit fractions of a second.
    package func occurrence(at time: Timestamp) -> Timestamp? {
        guard time.rawValue > 0, let found = next(after: Timestamp(rawValue: time.rawValue - 1)) else {
            return nil
        }
        return found < time + Self.intervalMin ? found : nil
    }

    /// Returns the latest occurrence from `first` through `time`. `first` must be an occurrence.
    func last(through time: Timestamp, from first: Timestamp) -> Timestamp {
        switch self {
        case .once: return first
        case .every(let interval, _):
            guard time > first else { return first }
            let step = UInt64(interval.wholeMicroseconds)
            return Timestamp(rawValue: time.rawValue - (time.rawValue - first.rawValue) % step)
        case .cron(let expression, let name):
            guard let zone = ZoneDatabase.system.rules(for: name) else { return first }
            return expression.last(through: time.seconds, after: first.seconds, in: zone)
                .map(Timestamp.init(seconds:)) ?? first
        }
    }

    /// A human-readable description of the rule.
    package var description: String {
        switch self {
        case .once: "once"
        case .every(let interval, _): "every \(interval)"
        case .cron(let expression, _): expression.text
        }
    }

    package var timeZone: String? {
        guard case .cron(_, let name) = self else { return nil }
        return name
    }
}

extension Timestamp {
    fileprivate var seconds: Int { Int(rawValue / 1_000_000) }
    fileprivate init(seconds: Int) { self = Timestamp(rawValue: 0) + .seconds(seconds) }
}

extension ScheduleRule {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .once(let time):
            writer.byte(1)
            writer.varint(time.rawValue)
        case .every(let interval, let start):
            writer.byte(2)
            writer.varint(UInt64(clamping: interval.wholeMicroseconds))
            writer.varint(start.rawValue)
        case .cron(let expression, let name):
            writer.byte(3)
            writer.string(expression.text)
            writer.string(name)
        }
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> ScheduleRule {
        switch try reader.byte() {
        case 1: return .once(at: Timestamp(rawValue: try reader.varint()))
        case 2:
            let micros = try reader.varint()
            guard micros >= UInt64(intervalMin.wholeMicroseconds) else {
                throw .invalid("invalid schedule interval")
            }
            return .every(
                .microseconds(Int64(clamping: micros)), from: Timestamp(rawValue: try reader.varint()))
        case 3:
            let text = try reader.string()
            guard let expression = try? CronExpression(text) else {
                throw .invalid("invalid cron expression")
            }
            return .cron(expression, timeZone: try reader.string())
        case let tag: throw .unknown(what: "schedule rule", value: UInt64(tag))
        }
    }
}
