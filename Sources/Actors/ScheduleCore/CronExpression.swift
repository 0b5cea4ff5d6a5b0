/// Times as cron names them: minute, hour, day of the month, month and day of the week.
///
/// Each field takes `*`, numbers, names (`MON`, `JAN`), ranges, steps (`*/15`) and lists of those. Where both
/// days are given, one of them is enough, as everywhere with cron.
public struct CronExpression: Hashable, Sendable {
    /// As it was written, with single spaces.
    public let text: String
    // The values of each field that fit, a bit each.
    let minutes: UInt64
    let hours: UInt64
    private let monthDays: UInt64
    private let months: UInt64
    private let weekdays: UInt64
    private let needsBothDays: Bool

    /// Why a text is no such expression, for whoever wrote it.
    public struct Fault: Error, Hashable, CustomStringConvertible {
        public var description: String
    }

    public init(_ text: String) throws(Fault) {
        // Word processors write dashes in place of hyphens.
        let plain = text.replacing("\u{2013}", with: "-").replacing("\u{2014}", with: "-").uppercased()
        var words = plain.split(whereSeparator: \.isWhitespace).map(String.init)
        self.text = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        if words.count == 1, words[0].hasPrefix("@") {
            guard let fields = Self.nicknames[words[0]] else {
                let known = Self.nicknames.keys.sorted().joined(separator: ", ").lowercased()
                throw Fault("unknown shortcut \(text.prefix(40)); expected one of: \(known)", in: text)
            }
            words = fields.split(separator: " ").map(String.init)
        }
        guard words.count == 5 else {
            throw Fault(
                """
                found \(words.count) fields, but expected five: minute, hour, day of the month, month, \
                day of the week
                """, in: text)
        }
        minutes = try Field.minute.bits(words[0], in: text)
        hours = try Field.hour.bits(words[1], in: text)
        monthDays = try Field.monthDay.bits(words[2], in: text)
        months = try Field.month.bits(words[3], in: text)
        let week = try Field.weekday.bits(words[4], in: text)
        // Sunday is 0 and 7.
        weekdays = (week | week >> 7) & 0x7F
        needsBothDays = Self.isAny(words[2]) || Self.isAny(words[4])
        guard !isEmpty else { throw Fault("none of its months has that day", in: text) }
    }

    private static let nicknames = [
        "@HOURLY": "0 * * * *", "@DAILY": "0 0 * * *", "@MIDNIGHT": "0 0 * * *", "@WEEKLY": "0 0 * * 0",
        "@MONTHLY": "0 0 1 * *", "@YEARLY": "0 0 1 1 *", "@ANNUALLY": "0 0 1 1 *",
    ]

    private static func isAny(_ word: String) -> Bool { word.hasPrefix("*") || word == "?" }

    /// Whether it names only days that never come, such as 30 February.
    private var isEmpty: Bool {
        guard needsBothDays else { return false }
        let longest = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
        return !(1...12).contains { month in
            months >> month & 1 == 1 && (1...longest[month - 1]).contains { monthDays >> $0 & 1 == 1 }
        }
    }

    /// Whether it follows the hours as they pass, and not what a clock on the wall shows.
    var isHourly: Bool { hours == (1 << 24) - 1 }

    func hasMonth(_ month: Int) -> Bool { months >> month & 1 == 1 }

    /// - Parameters:
    ///   - monthDay: 1 to 31.
    ///   - weekday: 0 is Sunday.
    func hasDay(_ monthDay: Int, _ weekday: Int) -> Bool {
        let (inMonth, inWeek) = (monthDays >> monthDay & 1 == 1, weekdays >> weekday & 1 == 1)
        return needsBothDays ? inMonth && inWeek : inMonth || inWeek
    }
}

extension CronExpression.Fault {
    init(_ reason: String, in text: String) {
        description = "invalid cron expression \"\(text.prefix(100))\": \(reason)"
    }
}

/// One of the five.
private enum Field {
    case minute, hour, monthDay, month, weekday

    var name: String {
        switch self {
        case .minute: "minute"
        case .hour: "hour"
        case .monthDay: "day of the month"
        case .month: "month"
        case .weekday: "day of the week"
        }
    }

    var range: ClosedRange<Int> {
        switch self {
        case .minute: 0...59
        case .hour: 0...23
        case .monthDay: 1...31
        case .month: 1...12
        case .weekday: 0...7
        }
    }

    /// Values in their order that have a name, the first of which is `namesFrom`.
    private var names: [String] {
        switch self {
        case .month: ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"]
        case .weekday: ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"]
        default: []
        }
    }

    private var namesFrom: Int { self == .month ? 1 : 0 }

    func bits(_ word: String, in text: String) throws(CronExpression.Fault) -> UInt64 {
        var bits: UInt64 = 0
        for part in word.split(separator: ",", omittingEmptySubsequences: false) {
            bits |= try partBits(part, in: text)
        }
        return bits
    }

    private func partBits(_ part: Substring, in text: String) throws(CronExpression.Fault) -> UInt64 {
        let sides = part.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        var step = 1
        if sides.count == 2 {
            guard let number = Int(sides[1]), 1...range.upperBound ~= number else {
                throw fault("step \"\(sides[1])\" must be from 1 to \(range.upperBound)", text)
            }
            step = number
        }
        let (first, last) = try bounds(sides[0], hasStep: sides.count == 2, in: text)
        var bits: UInt64 = 0
        // A range may go over the end: FRI-MON, 22-2.
        let count = range.upperBound - range.lowerBound + 1
        let cycle = self == .weekday ? 7 : count
        let length = last >= first ? last - first : last - first + cycle
        for distance in stride(from: 0, through: length, by: step) {
            let value = first + distance
            bits |= 1 << (value <= range.upperBound ? value : value - cycle)
        }
        return bits
    }

    private func bounds(
        _ text: Substring, hasStep: Bool, in all: String
    ) throws(CronExpression.Fault) -> (Int, Int) {
        // Every day of the week, once.
        let last = self == .weekday ? 6 : range.upperBound
        if text == "*" || text == "?" && (self == .monthDay || self == .weekday) {
            return (range.lowerBound, last)
        }
        let sides = text.split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
        let first = try value(sides[0], in: all)
        if sides.count == 2 { return (first, try value(sides[1], in: all)) }
        return (first, hasStep ? max(first, last) : first)
    }

    private func value(_ text: Substring, in all: String) throws(CronExpression.Fault) -> Int {
        if let place = names.firstIndex(where: { $0 == text }) { return place + namesFrom }
        guard text.utf8.allSatisfy({ 0x30...0x39 ~= $0 }), let number = Int(text), range ~= number else {
            let named = names.isEmpty ? "" : " or \(names[0]) to \(names[names.count - 1])"
            throw fault(
                "\"\(text)\" must be from \(range.lowerBound) to \(range.upperBound)\(named)", all)
        }
        return number
    }

    private func fault(_ reason: String, _ text: String) -> CronExpression.Fault {
        CronExpression.Fault("in the \(name) field, \(reason)", in: text)
    }
}
