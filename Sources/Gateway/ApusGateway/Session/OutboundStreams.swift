import ApusProtocol

/// Buffers the streamed replies of one WebSocket connection until the client grants credit for their values.
///
/// The buffers are bounded because a producer regains credit only when one of its values is sent. Streams are
/// served round-robin, so a blocked or busy stream does not delay the others.
package struct OutboundStreams: Sendable {
    /// A frame that is ready to be sent.
    package enum Output: Hashable, Sendable {
        /// Send the frame, and return `cost` bytes of credit to the producer of stream `id`.
        case value(id: UInt64, ServerFrame, cost: Int)
        /// All values have been sent, so the request can end.
        case end(id: UInt64, Result<ActorReply, ActorError>)
    }

    private struct Stream {
        var credit: UInt64
        var isOpen = false
        var isScheduled = false
        var values: ArraySlice<(frame: ServerFrame, cost: Int)> = []
        var result: Result<ActorReply, ActorError>?

        var isReady: Bool { values.isEmpty ? result != nil : credit > 0 }
    }

    private var streams: [UInt64: Stream] = [:]
    private var readyIDs: ArraySlice<UInt64> = []
    package private(set) var openCount = 0

    /// The request IDs of the open streams.
    package var openIDs: [UInt64] { streams.filter(\.value.isOpen).keys.sorted() }

    package func contains(_ id: UInt64) -> Bool { streams[id] != nil }

    /// Registers a request that may be answered with a stream.
    mutating func insert(_ id: UInt64, credit: UInt64) { streams[id] = Stream(credit: credit) }

    mutating func remove(_ id: UInt64) {
        if streams.removeValue(forKey: id)?.isOpen == true { openCount -= 1 }
    }

    /// Marks a stream as open. Returns `false` if the request has ended or the stream is already open.
    mutating func open(_ id: UInt64) -> Bool {
        guard streams[id]?.isOpen == false else { return false }
        streams[id]?.isOpen = true
        openCount += 1
        return true
    }

    mutating func grant(_ credit: UInt64, to id: UInt64) {
        guard let old = streams[id]?.credit else { return }
        streams[id]?.credit = old + min(credit, .max - old)
        schedule(id)
    }

    /// Consumes one credit of stream `id` if a new value can be sent immediately.
    /// - Returns: `false` if the stream has no credit or other streamed output is ready to be sent first. The
    ///   caller must then buffer the value with `append`.
    package mutating func takeCredit(of id: UInt64) -> Bool {
        // If `readyIDs` is empty, no stream with credit has buffered values, so sending now preserves order.
        guard readyIDs.isEmpty, let index = streams.index(forKey: id), streams.values[index].credit > 0 else {
            return false
        }
        streams.values[index].credit -= 1
        return true
    }

    package mutating func append(_ value: Payload, position: String?, to id: UInt64) {
        let cost = ReplyPart.value(value, position: position).cost
        streams[id]?.values.append((.value(id: id, value, at: position), cost))
        schedule(id)
    }

    /// Stores the request's result, to be sent after all buffered values.
    package mutating func finish(_ id: UInt64, with result: Result<ActorReply, ActorError>) {
        streams[id]?.result = result
        schedule(id)
    }

    /// The next frame of the stream that has waited longest, or nil if no stream can send.
    package mutating func next() -> Output? {
        while let id = readyIDs.popFirst() {
            streams[id]?.isScheduled = false
            guard streams[id]?.isReady == true else { continue }
            if let value = streams[id]?.values.popFirst() {
                streams[id]?.credit -= 1
                // Release the storage, because an empty slice still retains the values that were sent.
                if streams[id]?.values.isEmpty == true { streams[id]?.values = [] }
                schedule(id)
                return .value(id: id, value.frame, cost: value.cost)
            }
            if let result = streams[id]?.result { return .end(id: id, result) }
        }
        return nil
    }

    private mutating func schedule(_ id: UInt64) {
        guard streams[id]?.isReady == true, streams[id]?.isScheduled == false else { return }
        streams[id]?.isScheduled = true
        readyIDs.append(id)
    }
}
