import ApusBase

/// A point in time in a filter.
public enum SearchTime: Hashable, Sendable {
    /// A fixed time, with a precision of one millisecond.
    case at(Timestamp)
    /// The given duration before the node's current time, with a precision of one second.
    case ago(Duration)

    /// Parses an age such as `2d`, a date, or an RFC 3339 time. A time without an offset is in UTC. Returns
    /// `nil` for any other text.
    public init?(_ text: String) {
        if let seconds = ActorFilter.seconds(ofAge: text) {
            self = .ago(.seconds(seconds))
        } else if let millis = Self.millis(of: text) {
            self = .at(Timestamp(rawValue: UInt64(clamping: millis) * 1_000))
        } else {
            return nil
        }
    }

    /// Parses a date or time into milliseconds since 1970.
    static func millis(of text: String) -> Int64? {
        if let millis = SQLDate.millis(from: text) { return millis }
        // Retry with `+` in place of the last space, because URL decoding turns the `+` of a time zone offset
        // into a space.
        guard let space = text.lastIndex(of: " ") else { return nil }
        return SQLDate.millis(from: text.replacing(" ", with: "+", subrange: space..<text.endIndex))
    }

    /// Returns the time in microseconds since 1970.
    package func resolved(now: UInt64) -> UInt64 {
        switch self {
        case .at(let time): time.rawValue
        case .ago(let age): now - min(now, UInt64(clamping: age.wholeMicroseconds))
        }
    }

    var text: String {
        switch self {
        case .at(let time): time.rawValue.instant.text ?? "9999-12-31T23:59:59.999Z"
        case .ago(let age): "\(UInt32(clamping: age.components.seconds))s"
        }
    }
}
