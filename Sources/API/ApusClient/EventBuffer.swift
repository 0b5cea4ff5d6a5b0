import ApusTransport
import Synchronization

/// Passes events to a stream, and ends the stream if its reader is too slow.
///
/// The events of one turn arrive faster than any reader can decode them, so a burst may exceed
/// `ClientConfiguration.bufferedEventsMax` (A42).
final class EventBuffer<Event: Sendable>: Sendable {
    typealias Events = AsyncThrowingStream<Event, any Error>

    /// Keeps every event. Unlike `.unbounded`, it reports how many are unread.
    static var policy: Events.Continuation.BufferingPolicy { .bufferingOldest(.max) }
    /// The size of the events that may arrive while the limit is exceeded. It is larger than one turn's.
    static var burstBytesMax: Int { 24 << 20 }
    /// The size that a node counts for an event besides its name and its payload.
    private static var overheadBytes: Int { 48 }

    let continuation: Events.Continuation
    private let limit: Int
    private let burstBytes: Atomic<Int> = Atomic(0)

    init(_ continuation: Events.Continuation, limit: Int) {
        self.continuation = continuation
        self.limit = limit
    }

    /// Adds an event, and returns whether the stream is still open.
    @discardableResult
    func add(_ event: Event, payloadBytes: Int) -> Bool {
        switch continuation.yield(event) {
        case .enqueued(let room) where Int.max - room > limit:
            let total: Int = burstBytes.add(payloadBytes + Self.overheadBytes, ordering: .relaxed).newValue
            guard total > Self.burstBytesMax else { return true }
            continuation.finish(throwing: ClientError.slowConsumer(limit: limit))
            return false
        case .terminated: return false
        default:
            burstBytes.store(0, ordering: .relaxed)
            return true
        }
    }
}
