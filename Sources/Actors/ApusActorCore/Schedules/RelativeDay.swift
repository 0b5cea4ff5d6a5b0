import ApusBase

/// A day in a cron expression whose date differs from month to month. Weekday 0 is Sunday.
enum RelativeDay: Hashable, Sendable {
    /// `L` is the last day of the month, and `L-2` is two days earlier.
    case beforeEnd(Int)
    /// `15W` is the weekday (Monday to Friday) closest to the 15th, within the same month.
    case workday(near: Int)
    /// `LW` is the last weekday (Monday to Friday) of the month.
    case lastWorkday
    /// `MON#2` is the second Monday of the month.
    case nth(Int, weekday: Int)
    /// `FRIL` is the last Friday of the month.
    case last(weekday: Int)

    /// Returns whether the given day matches, in a month that has `length` days.
    func matches(day: Int, weekday: Int, length: Int) -> Bool {
        switch self {
        case .beforeEnd(let days): return day == length - days
        case .nth(let number, let wanted): return weekday == wanted && (day + 6) / 7 == number
        case .last(let wanted): return weekday == wanted && day + 7 > length
        case .lastWorkday:
            return Self.workday(near: length).matches(day: day, weekday: weekday, length: length)
        case .workday(let target):
            guard target <= length else { return false }
            switch (weekday + target - day + 35) % 7 {
            case 6: return day == (target == 1 ? 3 : target - 1)
            case 0: return day == (target == length ? target - 2 : target + 1)
            default: return day == target
            }
        }
    }
}

extension GregorianDay {
    var daysInMonth: Int {
        GregorianDay(year: year, month: month + 1, day: 1).daysSince1970
            - GregorianDay(year: year, month: month, day: 1).daysSince1970
    }
}
