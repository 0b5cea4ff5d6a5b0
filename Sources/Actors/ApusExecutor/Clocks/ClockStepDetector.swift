import ApusBase

/// Decides when a step of the system clock is reported and adopted (D43). A state machine without I/O.
package struct ClockStepDetector: Sendable {
    /// The largest difference that is left to slewing, without a warning.
    package static let toleranceMicros: UInt64 = 10_000_000

    enum Event: Equatable {
        /// The system clock has begun to differ from the node's time. The offset is positive if it is ahead.
        case stepped(offsetMicros: Int64)
        /// The node must count this much time as elapsed.
        case adopt(micros: UInt64)
    }

    private enum Phase {
        case agreeing
        case ahead
        case behind
    }

    private let adoptsSteps: Bool
    private var steadyClock: SteadyClock
    private var phase: Phase = .agreeing

    init(_ reading: ClockReading, adoptsSteps: Bool) {
        steadyClock = SteadyClock(reading)
        self.adoptsSteps = adoptsSteps
    }

    /// Examines a reading, whose monotonic time must include the steps that were adopted.
    mutating func observe(_ reading: ClockReading) -> Event? {
        let offset = Int64(reading.wall.rawValue) - Int64(steadyClock.smooth(reading).wall.rawValue)
        guard offset.magnitude > Self.toleranceMicros else {
            phase = .agreeing
            return nil
        }
        if offset > 0, adoptsSteps {
            phase = .agreeing
            return .adopt(micros: offset.magnitude)
        }
        let previous: Phase = exchange(&phase, with: offset > 0 ? .ahead : .behind)
        return phase == previous ? nil : .stepped(offsetMicros: offset)
    }
}
