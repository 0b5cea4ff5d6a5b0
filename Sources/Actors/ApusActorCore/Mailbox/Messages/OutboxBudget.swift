/// The memory that a shard's outboxes may use for messages. It has no I/O.
///
/// One half is for new messages, which are sent without a read. The other half is for pages, which are
/// batches that were read from the state store. New messages therefore never block older ones.
package struct OutboxBudget: Sendable {
    /// The size of the messages that an outbox has in memory.
    package struct Usage: Hashable, Sendable {
        package var recentBytes: Int = 0
        package var pageBytes: Int = 0

        package init() {}

        mutating func replace(_ old: Usage, with new: Usage) {
            recentBytes += new.recentBytes - old.recentBytes
            pageBytes += new.pageBytes - old.pageBytes
        }
    }

    private let halfBytes: Int
    package private(set) var usage: Usage = Usage()

    package init(bytesMax: Int) { halfBytes = bytesMax / 2 }

    /// Whether a new message fits in memory.
    package func hasRoom(for bytes: Int) -> Bool { usage.recentBytes + bytes <= halfBytes }

    /// Whether a stream that cannot deliver its messages must release their memory.
    package var isScarce: Bool { usage.recentBytes > halfBytes / 2 }

    /// The size at which a page ends, or nil if no page may be read until another one is released. A page
    /// has at least one message, so the pages can exceed their half by one message. It takes only a quarter
    /// of the free memory, so that destinations that do not respond leave some for the others.
    package var pageBytesMax: Int? {
        guard usage.pageBytes == 0 || usage.pageBytes < halfBytes else { return nil }
        return min((halfBytes - usage.pageBytes) / 4, MessageBatch.targetByteCount)
    }

    /// Records a change in the usage of one outbox.
    package mutating func replace(_ old: Usage, with new: Usage) { usage.replace(old, with: new) }
}
