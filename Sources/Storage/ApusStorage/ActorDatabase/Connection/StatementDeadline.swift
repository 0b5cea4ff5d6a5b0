/// The time limit of a running statement. It excludes the thread's waits for stored pages (D232).
struct StatementDeadline {
    /// The deadline without any wait, in microseconds of `RunningClock`.
    private let time: UInt64
    private let earlierReadMicros: UInt64 = ReadClock.current.micros

    init(after timeout: Duration) { time = RunningClock.shared.deadline(after: timeout) }

    /// Whether the statement has timed out. Read this on the statement's thread.
    var isReached: Bool {
        RunningClock.shared.hasReached(time + ReadClock.current.micros - earlierReadMicros)
    }
}
