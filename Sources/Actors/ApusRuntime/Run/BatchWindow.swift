import Apus
import ApusActorCore
import ApusBase

/// Decides when a wait for a batch ends.
///
/// The messages stay in their queue until then, so the wait stores nothing, and a cancelled wait loses
/// nothing.
struct BatchWindow {
    let queue: String
    private let size: Int
    private let windowMicros: UInt64

    init(_ window: Duration, size: Int, in queue: String, of host: any RunHost) {
        let rules = host.kind.queues[queue]?.rules
        self.queue = queue
        // End the batch before the queue overflows or its messages expire.
        self.size = max(1, min(size, rules?.capacity ?? size))
        windowMicros = UInt64(
            clamping: min(window, rules?.retention.map { $0 / 2 } ?? window).wholeMicroseconds)
    }

    /// Returns when the batch became full or its window ends; nil while no message is available.
    func dueTime(in mailbox: MailboxCore) -> UInt64? {
        let arrivals = mailbox.readyMessages(in: queue).prefix(size).map(\.availableAt)
        guard let first = arrivals.min(), let last = arrivals.max() else { return nil }
        return min(first + windowMicros, arrivals.count == size ? last : .max)
    }
}
