import ApusBase

/// Rate-limits a log message that many actors may trigger at once.
struct LogThrottle {
    private let intervalMicros: UInt64
    private var nextLogTime: UInt64 = 0
    private var suppressedCount = 0

    init(every pause: Duration) { self.intervalMicros = UInt64(clamping: pause.wholeMicroseconds) }

    /// Calls `emit` unless the message was logged too recently.
    /// - Parameters:
    ///   - time: The current time, in microseconds of the monotonic clock.
    ///   - emit: Logs the message. It receives the number of messages suppressed since the last call.
    mutating func logIfDue(_ time: UInt64, _ emit: (_ others: Int) -> Void) {
        guard time >= nextLogTime else {
            suppressedCount += 1
            return
        }
        emit(suppressedCount)
        (nextLogTime, suppressedCount) = (time + intervalMicros, 0)
    }
}
