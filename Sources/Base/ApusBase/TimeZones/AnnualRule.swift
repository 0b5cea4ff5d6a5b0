/// The footer of a zone file: a POSIX TZ string such as `CET-1CEST,M3.5.0,M10.5.0/3` (RFC 9636, section 3.3).
struct AnnualRule: ZoneRules, Hashable {
    /// The day of a transition within a year.
    fileprivate enum Day: Hashable {
        /// `Jn`: 1 to 365, never counting 29 February.
        case julian(Int)
        /// `n`: 0 to 365, counting 29 February.
        case ordinal(Int)
        /// `Mm.w.d`: week 5 is the last week, and weekday 0 is Sunday.
        case weekday(month: Int, week: Int, weekday: Int)

        func daysSince1970(in year: Int) -> Int {
            switch self {
            case .julian(let day) where day >= 60:
                return GregorianDay(year: year, month: 3, day: day - 59).daysSince1970
            case .julian(let day): return GregorianDay(year: year, month: 1, day: day).daysSince1970
            case .ordinal(let day): return GregorianDay(year: year, month: 1, day: day + 1).daysSince1970
            case .weekday(let month, let week, let weekday):
                let first = GregorianDay(year: year, month: month, day: 1)
                let day = first.daysSince1970 + (weekday - first.weekday + 7) % 7 + (week - 1) * 7
                return day < GregorianDay(year: year, month: month + 1, day: 1).daysSince1970 ? day : day - 7
            }
        }
    }

    fileprivate struct Transition: Hashable {
        var day: Day
        /// The time of day in seconds, in the local time that applies before the transition. It can be
        /// negative or exceed one day.
        var seconds: Int
    }

    private struct Daylight: Hashable {
        var offset: Int
        var start: Transition
        var end: Transition
    }

    private let standardOffset: Int
    private var daylight: Daylight?

    init(_ text: ArraySlice<UInt8>) throws(WireError) {
        var scanner = Scanner(rest: text)
        try scanner.skipAbbreviation()
        // Negate the offset, because POSIX counts hours west of Greenwich as positive.
        standardOffset = -(try scanner.readSeconds(hoursMax: 24))
        if scanner.rest.isEmpty { return }
        try scanner.skipAbbreviation()
        var offset = standardOffset + 3600
        if scanner.rest.first != UInt8(ascii: ",") { offset = -(try scanner.readSeconds(hoursMax: 24)) }
        daylight = Daylight(
            offset: offset, start: try scanner.readTransition(), end: try scanner.readTransition())
        guard scanner.rest.isEmpty else { throw Scanner.malformed }
    }

    func offset(at time: Int) -> Int {
        transitions(around: time).last { $0.time <= time }?.offset ?? standardOffset
    }

    func transition(after time: Int) -> Int? { transitions(around: time).first { $0.time > time }?.time }

    private func transitions(around time: Int) -> [(time: Int, offset: Int)] {
        guard let daylight else { return [] }
        let year = GregorianDay(days: time / 86_400).year
        func instant(_ transition: Transition, _ year: Int, from offset: Int) -> Int {
            transition.day.daysSince1970(in: year) * 86_400 + transition.seconds - offset
        }
        // This relies on a stable sort. With permanent daylight saving time, each year's start coincides with
        // the previous year's end and must sort after it.
        return (year - 2...year + 2).flatMap { year -> [(time: Int, offset: Int)] in
            [
                (instant(daylight.start, year, from: standardOffset), daylight.offset),
                (instant(daylight.end, year, from: daylight.offset), standardOffset),
            ]
        }.sorted { $0.time < $1.time }
    }
}

private struct Scanner {
    static let malformed = WireError.invalid("the footer of a zone file")

    var rest: ArraySlice<UInt8>

    mutating func skipAbbreviation() throws(WireError) {
        let isQuoted = consume("<")
        let name = rest.prefix { isQuoted ? $0 != UInt8(ascii: ">") : 0x61...0x7A ~= $0 | 0x20 }
        rest = rest.dropFirst(name.count)
        guard !name.isEmpty, !isQuoted || consume(">") else { throw Self.malformed }
    }

    mutating func readSeconds(hoursMax: Int) throws(WireError) -> Int {
        let isNegative = !consume("+") && consume("-")
        var seconds = try readNumber(in: 0...hoursMax) * 3600
        if consume(":") {
            seconds += try readNumber(in: 0...59) * 60
            if consume(":") { seconds += try readNumber(in: 0...59) }
        }
        return isNegative ? -seconds : seconds
    }

    mutating func readTransition() throws(WireError) -> AnnualRule.Transition {
        guard consume(",") else { throw Self.malformed }
        let day: AnnualRule.Day
        if consume("M") {
            let month = try readNumber(in: 1...12)
            guard consume(".") else { throw Self.malformed }
            let week = try readNumber(in: 1...5)
            guard consume(".") else { throw Self.malformed }
            day = .weekday(month: month, week: week, weekday: try readNumber(in: 0...6))
        } else if consume("J") {
            day = .julian(try readNumber(in: 1...365))
        } else {
            day = .ordinal(try readNumber(in: 0...365))
        }
        return AnnualRule.Transition(day: day, seconds: consume("/") ? try readSeconds(hoursMax: 167) : 7200)
    }

    private mutating func readNumber(in range: ClosedRange<Int>) throws(WireError) -> Int {
        let digits = rest.prefix(3).prefix { 0x30...0x39 ~= $0 }
        rest = rest.dropFirst(digits.count)
        let value = digits.reduce(0) { $0 * 10 + Int($1 - 0x30) }
        guard !digits.isEmpty, range ~= value else { throw Self.malformed }
        return value
    }

    private mutating func consume(_ character: Unicode.Scalar) -> Bool {
        guard rest.first == UInt8(ascii: character) else { return false }
        rest.removeFirst()
        return true
    }
}
