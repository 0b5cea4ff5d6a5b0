import ApusBase

/// Computes the occurrences of an expression. All times are in seconds since 1970.
///
/// When clocks go back, a repeated local time fires only the first time. When clocks go forward, a skipped
/// local time fires at the transition. These rules do not apply to an expression that matches every hour,
/// which fires in each hour that actually elapses.
extension CronExpression {
    /// The search limit, in seconds. It covers the longest gap between occurrences: 29 February on a given
    /// weekday, when a non-leap century year such as 2100 intervenes.
    private static let gapMax = 41 * 366 * 86_400
    /// An upper bound on any historical change of a UTC offset.
    private static let shiftMax = 25 * 3600

    /// Returns the first occurrence after `time`.
    package func next(after time: Int, in zone: some ZoneRules) -> Int? {
        // Round up to the next whole minute after `time`.
        let earliest = (time >= 0 ? time / 60 : (time - 59) / 60) * 60 + 60
        var start = earliest - Self.shiftMax
        /// The highest local time reached before `start`. It prevents a local time from firing twice after
        /// clocks go back.
        var latestLocalTime = start + zone.offset(at: start)
        while start <= earliest + Self.gapMax {
            let offset = zone.offset(at: start)
            let end = zone.transition(after: start) ?? earliest + 2 * Self.gapMax
            if !isHourly, start >= earliest, latestLocalTime < start + offset,
                firstMatch(from: latestLocalTime, before: start + offset) != nil
            {
                return start
            }
            let from = max(start, earliest) + offset
            if let found = firstMatch(
                from: isHourly ? from : max(from, latestLocalTime), before: end + offset)
            {
                return found - offset
            }
            latestLocalTime = max(latestLocalTime, end + offset)
            start = end
        }
        return nil
    }

    /// Returns the last occurrence that is after `earlier` and no later than `time`.
    package func last(through time: Int, after earlier: Int, in zone: some ZoneRules) -> Int? {
        // Search the last hour first, because the occurrence is usually recent, and widen the window until
        // one is found.
        var span = 3600
        while true {
            let from = max(earlier, time - span)
            var found: Int?
            var next = next(after: from, in: zone)
            while let one = next, one <= time {
                found = one
                next = self.next(after: one, in: zone)
            }
            if found != nil || from == earlier { return found }
            span *= 24
        }
    }

    /// Returns the first matching minute in a range of local times.
    private func firstMatch(from: Int, before end: Int) -> Int? {
        var time = (from + 59) / 60 * 60
        while time < end {
            let day = time / 86_400
            let date = GregorianDay(days: day)
            guard matchesMonth(date.month) else {
                time = GregorianDay(year: date.year, month: date.month + 1, day: 1).daysSince1970 * 86_400
                continue
            }
            if matchesDay(date), let minute = minute(from: time % 86_400 / 60) {
                let found = day * 86_400 + minute * 60
                return found < end ? found : nil
            }
            time = (day + 1) * 86_400
        }
        return nil
    }

    /// Returns the first matching minute of the day at or after `first`.
    private func minute(from first: Int) -> Int? {
        for hour in first / 60..<24 where hours >> hour & 1 == 1 {
            let start = hour == first / 60 ? first % 60 : 0
            let left = minutes >> start
            if left != 0 { return hour * 60 + start + left.trailingZeroBitCount }
        }
        return nil
    }
}
