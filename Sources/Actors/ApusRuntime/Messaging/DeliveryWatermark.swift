import ApusActorCore
import ApusBase

/// Finds a time before which all of an outbox's messages have left it, even if it is never empty. A message
/// has left when it is acknowledged and its deletion is committed, so that no later backup contains it.
///
/// Messages carry no time, so each reading notes the stored ones, and a later reading checks them.
struct DeliveryWatermark {
    private struct Mark {
        var time: ContinuousClock.Instant
        var lastNumbers: [OutboxCore.Stream: UInt64]
        /// A position up to which the log deletes all of the messages. Nil while one is still stored.
        var deletion: LogPosition?
    }

    /// The position of the last record that deletes acknowledged messages.
    var lastDeletion: LogPosition = .zero
    private var pending: Mark?
    private var confirmedTime: ContinuousClock.Instant?

    /// Returns the time, or nil if none is known yet.
    mutating func read(
        _ outbox: OutboxCore, committed: LogPosition, now: ContinuousClock.Instant
    ) -> ContinuousClock.Instant? {
        confirmPending(in: outbox, committed: committed)
        if pending == nil {
            pending = Mark(time: now, lastNumbers: outbox.lastStoredNumbers)
            confirmPending(in: outbox, committed: committed)
        }
        return confirmedTime
    }

    private mutating func confirmPending(in outbox: OutboxCore, committed: LogPosition) {
        guard var mark = pending else { return }
        if mark.deletion == nil, mark.lastNumbers.allSatisfy({ !outbox.stores(through: $1, of: $0) }) {
            mark.deletion = lastDeletion
        }
        if let deletion = mark.deletion, deletion <= committed {
            confirmedTime = mark.time
            pending = nil
        } else {
            pending = mark
        }
    }
}
