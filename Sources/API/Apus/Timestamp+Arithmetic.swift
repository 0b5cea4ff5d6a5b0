import ApusBase

/// Adds a duration to a time. A negative duration counts as zero, and an overflow returns `distantFuture`.
@_disfavoredOverload
public func + (time: Timestamp, duration: Duration) -> Timestamp {
    // This calls `Timestamp`'s own `+`. The wrapper exists because re-exporting a type does not export its
    // operators.
    time + duration
}

/// Subtracts a duration from a time. The result is never before 1970.
@_disfavoredOverload
public func - (time: Timestamp, duration: Duration) -> Timestamp {
    guard duration >= .zero else { return time + (Duration.zero - duration) }
    let micros = UInt64(clamping: duration.wholeMicroseconds)
    return Timestamp(rawValue: time.rawValue - min(time.rawValue, micros))
}
