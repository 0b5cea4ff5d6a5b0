import ApusBase
import Foundation
import Synchronization

/// The time source of a host.
package protocol HostClock: Sendable {
    func reading() -> ClockReading
    /// Whether the clock follows real time. If not, its owner must wake the shards when it advances.
    var isRealTime: Bool { get }
}

/// The machine's clocks.
package struct SystemClock: HostClock {
    package init() {}
    package var isRealTime: Bool { true }

    package func reading() -> ClockReading {
        ClockReading(
            wall: Timestamp(rawValue: Self.micros(CLOCK_REALTIME)),
            monotonic: Self.micros(Self.elapsedTimeClock))
    }

    /// A monotonic clock that includes system suspend. On Linux, `CLOCK_MONOTONIC` excludes it.
    #if os(Linux)
    private static let elapsedTimeClock = CLOCK_BOOTTIME
    #else
    private static let elapsedTimeClock = CLOCK_MONOTONIC
    #endif

    /// Microseconds of uptime, excluding system suspend. Used to measure how long code has run.
    package static var uptimeMicros: UInt64 {
        #if canImport(Darwin)
        micros(CLOCK_UPTIME_RAW)
        #else
        micros(CLOCK_MONOTONIC)
        #endif
    }

    private static func micros(_ clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(time.tv_sec) * 1_000_000 + UInt64(time.tv_nsec) / 1_000
    }
}

/// A test clock that is frozen until the test advances it.
package final class ManualClock: HostClock {
    private let micros: Mutex<UInt64>
    private let listeners = Mutex<[@Sendable () -> Void]>([])

    /// Creates a clock that starts at `start`, in microseconds since 1970.
    package init(start: UInt64 = 1_800_000_000_000_000) { micros = Mutex(start) }

    package var isRealTime: Bool { false }

    package func reading() -> ClockReading {
        let now = micros.withLock { $0 }
        return ClockReading(wall: Timestamp(rawValue: now), monotonic: now)
    }

    package func onAdvance(_ listener: @escaping @Sendable () -> Void) {
        listeners.withLock { $0.append(listener) }
    }

    package func advance(to time: UInt64) {
        micros.withLock { $0 = max($0, time) }
        for listener in listeners.withLock({ $0 }) { listener() }
    }

    package func advance(by duration: Duration) {
        advance(to: micros.withLock { $0 } + UInt64(max(0, duration.wholeMicroseconds)))
    }
}
