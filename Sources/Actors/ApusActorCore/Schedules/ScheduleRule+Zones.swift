import ApusBase

/// Validation of time zones, and correction of due times after the rules of a zone change.
extension ScheduleRule {
    /// How far before a stored due time to search for an occurrence after a time zone's rules change.
    private static let correctionMax = Duration.seconds(3 * 3600)

    /// Whether the system has no zoneinfo file for the time zone, so Foundation's built-in rules are used.
    /// Those rules may be outdated.
    package var usesBuiltInZone: Bool { timeZone.flatMap(ZoneDatabase.system.rules) is FoundationZone }

    /// Throws if the time zone is an ambiguous abbreviation such as `BST`, which Foundation interprets as
    /// Bangladesh time.
    ///
    /// Only new schedules are checked, because schedules stored by earlier releases may use abbreviations.
    package func rejectAbbreviation() throws(Fault) {
        guard let timeZone, !timeZone.contains("/"), usesBuiltInZone else { return }
        throw Fault(
            description: """
                time zone "\(timeZone)" is ambiguous; use an IANA name such as Europe/London or \
                America/Los_Angeles, or a UTC offset such as +02:00
                """)
    }

    /// Returns `due` adjusted to the time zone's current rules, keeping its local date and time. `fired` is
    /// the due time of the schedule's last firing, which must not be repeated.
    fileprivate func correctedDueTime(_ due: Timestamp, now: Timestamp, fired: Timestamp?) -> Timestamp {
        guard let timeZone, let rules = ZoneDatabase.system.rules(for: timeZone), !(rules is FixedOffset)
        else { return due }
        let fired = fired ?? Timestamp(rawValue: 0)
        let lowerBound = max(now, fired, due.minus(Self.correctionMax + .microseconds(1)))
        // Use an earlier occurrence if there is one. That is possible only if the zone's rules changed after
        // `due` was computed.
        if let first = next(after: lowerBound), first < due { return first }
        guard let later = next(after: due.minus(.microseconds(1))), later != due else { return due }
        // `due` is no longer an occurrence, so choose the nearest one. Look back up to a day, because a zone
        // that crosses the date line shifts by that much.
        let reach = min(later.since(due), .seconds(86_400)) + .microseconds(1)
        let start = max(due.minus(reach), fired)
        let earlier = last(through: due, from: start)
        return earlier > start ? earlier : later
    }
}

extension ScheduleTable {
    /// Recomputes the due times of cron schedules under the current rules of their time zones.
    package mutating func applyTimeZoneChanges(at now: Timestamp) -> [Change] {
        var changes: [Change] = []
        let zoned = schedules.values.filter { $0.rule.timeZone != nil }
        for var schedule in zoned.sorted(by: { $0.name < $1.name }) {
            let fired = firings.filter { $0.schedule == schedule.name }.map(\.dueTime).max()
            let due = schedule.rule.correctedDueTime(schedule.nextDueTime, now: now, fired: fired)
            guard due != schedule.nextDueTime else { continue }
            schedule.nextDueTime = due
            // Cancel first, because `set` would keep the old due time of an identical schedule.
            _ = cancel(schedule.name)
            changes += set(schedule)
        }
        return changes
    }
}

extension Timestamp {
    fileprivate func minus(_ duration: Duration) -> Timestamp {
        Timestamp(rawValue: rawValue - min(rawValue, UInt64(duration.wholeMicroseconds)))
    }
}
