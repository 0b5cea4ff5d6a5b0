import ApusBase

/// Adds a duration to a time. A negative duration counts as zero, and an overflow returns `distantFuture`.
@_disfavoredOverload
public func + (time: Timestamp, duration: Duration) -> Timestamp {
    // Re-exporting a type does not export its operators, so this function forwards to the type's own.
    time + duration
}
