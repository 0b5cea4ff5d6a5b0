import ApusBase

/// Adds a duration to a time. A negative duration counts as zero, and an overflow returns `distantFuture`.
@_disfavoredOverload
public func + (time: Timestamp, duration: Duration) -> Timestamp {
    // This calls `Timestamp`'s own `+`. The wrapper exists because re-exporting a type does not export its
    // operators.
    time + duration
}
