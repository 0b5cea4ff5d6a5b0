import ApusBase

/// Decides when a step of the system clock is reported and adopted (D43). A state machine without I/O.
///
/// A step is adopted only if the system clock was ahead in every reading for the whole delay.
struct ClockStepDetector: Sendable {
    /// The largest difference that is left to slewing, without a warning.
    static let toleranceMicros: UInt64 = 10_000_000

    enum Event: Equatable {
        /// The system clock has begun to differ from the node's time. The offset is positive if it is ahead.
        case stepped(offsetMicros: Int64)
        /// The node must count this much time as elapsed.
        case adopt(micros: UInt64)
    }

    private enum Phase {
        case agreeing
        /// The system clock has been ahead since this time of the monotonic clock.
        case ahead(since: UInt64)
        case behind
    }

    private let delayMicros: UInt64?
    private var steadyClock: SteadyClock
    private var phase: Phase = .agreeing

    /// Creates a detector that adopts a forward step after `delay`, or never if that is nil.
    init(_ reading: ClockReading, delay: Duration?) {
        steadyClock = SteadyClock(reading)
        delayMicros = delay.map { UInt64(clamping: $0.wholeMicroseconds) }
    }

    /// Examines a reading, whose monotonic time must include the steps that were adopted.
    mutating func observe(_ reading: ClockReading) -> Event? {
        let offset = Int64(reading.wall.rawValue) - Int64(steadyClock.smooth(reading).wall.rawValue)
        guard offset.magnitude > Self.toleranceMicros else {
            phase = .agreeing
            return nil
        }
        guard offset > 0 else {
            if case .behind = phase { return nil }
            phase = .behind
            return .stepped(offsetMicros: offset)
        }
        var since = reading.monotonic
        var event: Event? = .stepped(offsetMicros: offset)
        if case .ahead(let start) = phase {
            since = start
            event = nil
        }
        guard let delayMicros, reading.monotonic - since >= delayMicros else {
            phase = .ahead(since: since)
            return event
        }
        phase = .agreeing
        return .adopt(micros: offset.magnitude)
    }
}
