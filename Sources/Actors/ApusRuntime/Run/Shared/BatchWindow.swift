import Apus
import ApusActorCore
import ApusBase

/// Decides when a run that waits for a batch of messages receives it.
///
/// The messages stay in their queue until the batch is due, so cancelling the wait loses no messages.
struct BatchWindow {
    let queue: String
    let size: Int
    private let windowMicros: UInt64
    private let isolatesRetries: Bool

    init(_ window: Duration, size: Int, isolatesRetries: Bool, in queue: String, of host: any RunHost) {
        let rules = host.kind.queues[queue]?.rules
        self.queue = queue
        self.isolatesRetries = isolatesRetries
        // Cap the size and the window, so that the batch ends before the queue overflows or messages expire.
        self.size = max(1, min(size, rules?.capacity ?? size))
        let windowMax = rules?.retention.map { $0 / 2 } ?? window
        windowMicros = UInt64(clamping: min(window, windowMax).wholeMicroseconds)
    }

    /// Returns when the batch is due: the time at which it became full or its window ends, whichever is
    /// earlier. Returns nil if no message is available.
    func dueTime(in mailbox: MailboxCore) -> UInt64? {
        guard let arrivals = mailbox.arrivals(ofFirst: size, in: queue) else { return nil }
        return min(arrivals.earliest + windowMicros, arrivals.completedAt ?? .max)
    }

    /// Reduces `limit` so that a message that has failed before is taken alone, if the wait asks for that.
    func count(upTo limit: Int, in mailbox: MailboxCore) -> Int {
        guard isolatesRetries else { return limit }
        let new = mailbox.readyEntries(in: queue).prefix(limit).prefix {
            !$0.isRedelivered && $0.originalNumber == nil
        }
        return max(1, new.count)
    }
}
