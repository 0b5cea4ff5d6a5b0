/// Parses one of the five fields of a cron expression.
enum CronField {
    case minute, hour, monthDay, month, weekday

    /// The values that a field matches.
    struct Values: Hashable, Sendable {
        /// A bit set in which bit `n` is set if the field matches the value `n`.
        var bits: UInt64 = 0
        var relativeDays: Set<RelativeDay> = []

        func contains(_ value: Int) -> Bool { bits >> value & 1 == 1 }
    }

    /// The reason why a field is invalid.
    struct FieldError: Error { var reason: String }

    private var name: String {
        switch self {
        case .minute: "minute"
        case .hour: "hour"
        case .monthDay: "day of the month"
        case .month: "month"
        case .weekday: "day of the week"
        }
    }

    private var range: ClosedRange<Int> {
        switch self {
        case .minute: 0...59
        case .hour: 0...23
        case .monthDay: 1...31
        case .month: 1...12
        case .weekday: 0...7
        }
    }

    /// The number of distinct values. Sunday is both 0 and 7.
    private var distinctValueCount: Int { self == .weekday ? 7 : range.count }

    /// The names of the values, starting at the lowest.
    private var names: [String] {
        switch self {
        case .month:
            [
                "JANUARY", "FEBRUARY", "MARCH", "APRIL", "MAY", "JUNE", "JULY", "AUGUST", "SEPTEMBER",
                "OCTOBER", "NOVEMBER", "DECEMBER",
            ]
        case .weekday: ["SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY"]
        default: []
        }
    }

    /// Parses the text of this field, which must already be in upper case.
    func parse(_ word: String) throws(FieldError) -> Values {
        var values = Values()
        for part in word.split(separator: ",", omittingEmptySubsequences: false) {
            if self == .monthDay, let day = try relativeMonthDay(part) {
                values.relativeDays.insert(day)
            } else if self == .weekday, let days = try relativeWeekdays(part) {
                values.relativeDays.formUnion(days)
            } else {
                try addRange(part, to: &values)
            }
        }
        if self == .weekday { values.bits = (values.bits | values.bits >> 7) & 0x7F }
        return values
    }

    private func relativeMonthDay(_ part: Substring) throws(FieldError) -> RelativeDay? {
        if part == "L" { return .beforeEnd(0) }
        if part == "LW" { return .lastWorkday }
        if part.hasPrefix("L-") { return .beforeEnd(try number(part.dropFirst(2), in: 0...30)) }
        return part.hasSuffix("W") ? .workday(near: try number(part.dropLast(), in: range)) : nil
    }

    private func relativeWeekdays(_ part: Substring) throws(FieldError) -> [RelativeDay]? {
        if part == "L" {
            throw fieldError("\"L\" needs a day, such as FRIL for the last Friday of the month")
        }
        let days: Substring
        var ordinal: Int?
        if let mark = part.firstIndex(of: "#") {
            days = part[..<mark]
            let rest = part[mark...].dropFirst()
            if rest != "L", rest != "-1" { ordinal = try number(rest, in: 1...5) }
        } else if part.hasSuffix("L") {
            days = part.dropLast()
        } else if part.hasPrefix("L") {
            days = part.dropFirst()
        } else {
            return nil
        }
        var values = Values()
        try addRange(days, to: &values)
        return range.filter(values.contains).map { day in
            ordinal.map { .nth($0, weekday: day % 7) } ?? .last(weekday: day % 7)
        }
    }

    private func addRange(_ part: Substring, to values: inout Values) throws(FieldError) {
        let sides = part.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        var step = 1
        if sides.count == 2 {
            guard let number = Int(sides[1]), 1...distinctValueCount ~= number else {
                // Reject oversized steps. Other implementations silently run `*/90` every 60 minutes.
                let isOversized = Int(sides[1]).map { $0 > distinctValueCount } ?? false
                let advice = isOversized ? "; use schedule(every:) for a longer interval" : ""
                throw fieldError(
                    "step \"\(sides[1].prefix(20))\" must be from 1 to \(distinctValueCount)\(advice)")
            }
            step = number
        }
        var first = range.lowerBound
        var last = range.lowerBound + distinctValueCount - 1
        if sides[0] != "*", sides[0] != "?" || (self != .monthDay && self != .weekday) {
            let ends = sides[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
            first = try value(ends[0], &values)
            last = ends.count == 2 ? try value(ends[1], &values) : sides.count == 2 ? max(first, last) : first
        }
        // Wrap around if the range ends before it starts, as in `FRI-MON` or `22-2`.
        for distance in stride(
            from: 0, through: last >= first ? last - first : last - first + distinctValueCount, by: step)
        {
            let value = first + distance
            values.bits |= 1 << (value <= range.upperBound ? value : value - distinctValueCount)
        }
    }

    private func value(_ text: Substring, _ values: inout Values) throws(FieldError) -> Int {
        guard text.count >= 3, let index = names.firstIndex(where: { $0.hasPrefix(text) }) else {
            let named =
                names.isEmpty ? "" : " or \(names[0].prefix(3)) to \(names[names.count - 1].prefix(3))"
            return try number(text, in: range, alternative: named)
        }
        return index + range.lowerBound
    }

    private func number(
        _ text: Substring, in range: ClosedRange<Int>, alternative: String = ""
    ) throws(FieldError) -> Int {
        guard text.utf8.allSatisfy({ 0x30...0x39 ~= $0 }), let number = Int(text), range ~= number else {
            throw fieldError(
                "\"\(text.prefix(20))\" must be from \(range.lowerBound) to \(range.upperBound)\(alternative)"
            )
        }
        return number
    }

    private func fieldError(_ reason: String) -> FieldError {
        FieldError(reason: "in the \(name) field, \(reason)")
    }
}
