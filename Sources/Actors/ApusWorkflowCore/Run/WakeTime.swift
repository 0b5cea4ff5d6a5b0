/// When an actor must be woken. It is stored, so that it survives restarts and ownership changes.
package enum WakeTime: Hashable, Sendable {
    case never
    /// Wake immediately. This value is stored while work is running, so an activation that finds it knows
    /// that the process crashed (W13).
    case interrupted
    /// Immediately, because work is due. Nothing was interrupted.
    case atOnce
    /// At the given time, in microseconds since 1970.
    case at(UInt64)
    /// At the next process start, which may bring different code.
    case nextStart

    package var isNow: Bool { self == .interrupted || self == .atOnce }

    /// The stored form: microseconds since 1970, with 0, 1 and `UInt64.max` reserved for the special cases.
    package var storedValue: UInt64? {
        switch self {
        case .never: nil
        case .interrupted: 0
        case .atOnce: 1
        case .at(let time): min(max(time, 2), .max - 1)
        case .nextStart: .max
        }
    }

    package init(stored: UInt64?) {
        self =
            switch stored {
            case nil: .never
            case 0: .interrupted
            case 1: .atOnce
            case .max: .nextStart
            case let time?: .at(time)
            }
    }
}
