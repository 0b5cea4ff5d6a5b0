import ApusActorCore
import ApusBase

/// Finds a time before which all of an outbox's messages have been acknowledged, even if it is never empty.
///
/// Messages carry no time, so each reading notes the pending ones, and a later reading checks them.
struct DeliveryWatermark {
    private struct Mark {
        var time: ContinuousClock.Instant
        var lastNumbers: [OutboxCore.Stream: UInt64]
    }

    private var pending: Mark?
    private var confirmedTime: ContinuousClock.Instant?

    /// Returns the time, or nil if none is known yet.
    mutating func read(_ outbox: OutboxCore, now: ContinuousClock.Instant) -> ContinuousClock.Instant? {
        if let mark = pending {
            let hasArrived: Bool = mark.lastNumbers.allSatisfy { stream, number in
                outbox.isAcknowledged(number, by: stream.destination, flow: stream.flow)
            }
            guard hasArrived || outbox.isEmpty else { return confirmedTime }
            confirmedTime = mark.time
            pending = nil
        }
        if outbox.isEmpty {
            confirmedTime = now
        } else {
            pending = Mark(time: now, lastNumbers: outbox.lastPendingNumbers)
        }
        return confirmedTime
    }
}
