/// One part of a streamed reply. The ordinary reply or error follows the last part.
package enum ReplyPart: Hashable, Sendable {
    /// The request was accepted as a stream. Values follow, and the request's timeout no longer applies.
    case opened
    /// A JSON value. If it has a position, a retry can resume the stream after that position.
    case value(Payload, position: String? = nil)
    /// An event of a subscription; see `EventDelivery`. It needs no credit, because an actor does not wait
    /// for its subscribers.
    case event(Payload, position: String?, isPartial: Bool = false)
    /// The status and headers of a raw HTTP response.
    case head(status: Int, headers: [RawHeader])
    /// A chunk of the body of a raw HTTP response.
    case bytes([UInt8])

    /// The maximum length of a position.
    package static let positionBytesMax = 256

    /// The flow control credit that the part consumes, in bytes. A data part costs its size plus 64, which
    /// limits how many tiny parts can be buffered. Other parts are free.
    package var cost: Int {
        switch self {
        case .opened, .head, .event: 0
        case .value(let payload, let position): 64 + payload.bytes.count + (position?.utf8.count ?? 0)
        case .bytes(let bytes): 64 + bytes.count
        }
    }

    /// Whether the position can be sent unchanged as a server-sent event ID and in a `Last-Event-ID` header.
    package static func isValid(position: String) -> Bool {
        let bytes = position.utf8
        return 1...positionBytesMax ~= bytes.count && bytes.allSatisfy { 0x20...0x7E ~= $0 }
            && bytes.first != 0x20 && bytes.last != 0x20
    }
}

/// A header of a raw HTTP request or response.
package struct RawHeader: Hashable, Sendable {
    package var name: String
    package var value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}

/// How much of a streamed reply has been delivered. This determines whether the request can be retried.
package enum StreamProgress: Hashable, Sendable {
    /// Nothing was delivered.
    case none
    /// The stream is open, and has no values yet.
    case opened
    /// The last delivered value had a position, after which a retry can resume. Subscriptions always can.
    case resumable
    /// Data without a position was delivered. Repeating the request would deliver that data twice.
    case unresumable

    /// Updates the progress after `part` has been delivered.
    package mutating func advance(by part: ReplyPart) {
        switch part {
        case .opened: if self == .none { self = .opened }
        case .value(_, _?), .event: self = .resumable
        case .value(_, nil), .head, .bytes: self = .unresumable
        }
    }
}

/// A notification from the consumer of a streamed reply to its producer.
package enum StreamSignal: Hashable, Sendable {
    /// The consumer has room for this many more bytes.
    case credit(Int)
    /// The consumer has closed the stream, and the producer should stop.
    case closed
}

/// The state of a stream at the moment when a producer attaches to it.
package struct StreamStart: Hashable, Sendable {
    /// The credit that a new stream starts with, in bytes.
    package static let windowBytes = 64 << 10

    /// The available credit, in bytes. It is negative if the last part cost more than the remaining credit.
    package var credit: Int
    /// The position of the last value that the consumer received. The producer resumes after this position.
    package var position: String?

    package init(credit: Int = windowBytes, position: String? = nil) {
        self.credit = credit
        self.position = position
    }
}

/// The producer's end of a streamed reply, with credit-based flow control.
///
/// A producer yields parts while it has credit, and then waits for a `StreamSignal`. A stream therefore
/// buffers at most `StreamStart.windowBytes` plus one part, even if its reader is slow.
package protocol ReplyStream: AnyObject, Sendable {
    /// Whether the producer may yield a value.
    var hasCredit: Bool { get }
    var progress: StreamProgress { get }

    /// Registers the caller as the stream's producer, replacing the producer of any earlier attempt.
    /// - Parameter signal: Receives the consumer's signals on any thread. If the stream is already closed, it
    ///   is called immediately.
    func attach(_ signal: @escaping @Sendable (StreamSignal) -> Void) -> StreamStart

    /// Sends a part to the consumer. The part must not reveal uncommitted state. Do not call this method
    /// after the final reply.
    func yield(_ part: ReplyPart)
}

extension ActorRequest {
    /// Prepares a streaming request for a retry. If the stream has opened, removes the timeout. If the stream
    /// resumes from a position, also removes the `identity` that deduplicates the request.
    package mutating func prepareRetry(after progress: StreamProgress) {
        if progress != .none { timeLeftMillis = nil }
        // Resume as a new request, because the client may already have acknowledged the old sequence number.
        if progress == .resumable { identity = nil }
    }
}

extension ActorError {
    /// The action returns a stream, but the client requested a single value.
    public static let streamRequired = ActorError(
        .streamRequired, "this action returns a stream; call it with a client that supports streams")

    /// The stream lost its producer or its connection, and cannot be resumed.
    public static let streamInterrupted = ActorError(
        .streamInterrupted, "the stream was interrupted and its last value has no position; start it again")

    package static let invalidPosition = validation(
        """
        a stream position must be 1 to \(ReplyPart.positionBytesMax) printable ASCII characters, without \
        leading or trailing spaces
        """, field: "position")
}
