import ApusBase

/// Adds a duration to a time. A negative duration counts as zero, and an overflow returns `distantFuture`.
@_disfavoredOverload
public func + (time: Timestamp, duration: Duration) -> Timestamp {
    // Forward to `Timestamp`'s operator, which re-exporting the type does not make visible.
    time + duration
}
