/// The state machine of one HTTP connection, which serves its requests one at a time.
///
/// It performs no I/O. `HTTPConnectionHandler` reports each event and performs the returned action.
package struct HTTPConnectionState<Request, Stream> {
    package enum Phase {
        case idle
        case receiving(Request)
        /// The request is complete, and its response has not begun.
        case answering(Request)
        case streaming(Stream, hasKnownLength: Bool)
        /// The response is complete, but the socket has not accepted all of it yet. If `lingers` is true,
        /// unread request bytes must be discarded before closing.
        case finishing(lingers: Bool)
        /// The last response has been sent. Input is discarded until the client closes.
        case draining
        case closed
    }

    package enum Action: Hashable, Sendable {
        case nothing
        case readNextRequest
        /// Close the connection after its last response.
        case close
        /// Close only the output, and discard input for a short time. Closing with unread input would reset
        /// the connection and could lose the response (RFC 9112 section 9.6).
        case linger
        /// End the stream, so that the client resumes it on another node.
        case endStream
        /// Respond with 408.
        case rejectSlowRequest
        /// Abandon the current request and close the connection.
        case abort
    }

    package private(set) var phase: Phase = .idle
    package private(set) var isStopping: Bool = false
    /// Whether another request may follow the current one. It never becomes true again.
    package private(set) var isReusable: Bool = true

    package init() {}

    package func activity(hasUnfinishedBytes: Bool) -> ConnectionDeadlines.Activity {
        switch phase {
        case .idle: hasUnfinishedBytes ? .partialHead : .betweenRequests
        case .receiving: .partialMessage
        case .answering, .finishing: .answering
        case .streaming: .streaming
        case .draining, .closed: .betweenRequests
        }
    }

    package mutating func beginRequest(_ request: Request) {
        if case .idle = phase { phase = .receiving(request) }
    }

    package mutating func endRequest() {
        if case .receiving(let request) = phase { phase = .answering(request) }
    }

    /// Begins a response of one piece. If `closing` is true, the client may still be sending.
    /// - Returns: `false` if no response is due, because the request already has one.
    package mutating func beginResponse(keepAlive: Bool, closing: Bool) -> Bool {
        let lingers: Bool
        switch phase {
        case .idle, .receiving: lingers = true
        case .answering: lingers = closing
        case .streaming, .finishing, .draining, .closed: return false
        }
        isReusable = isReusable && keepAlive && !lingers
        phase = .finishing(lingers: lingers)
        return true
    }

    package mutating func beginStream(_ stream: Stream, hasKnownLength: Bool, keepAlive: Bool) -> Action {
        guard case .answering = phase else { return .abort }
        isReusable = isReusable && keepAlive
        phase = .streaming(stream, hasKnownLength: hasKnownLength)
        return isStopping && !hasKnownLength ? .endStream : .nothing
    }

    package mutating func endStream() { if case .streaming = phase { phase = .finishing(lingers: false) } }

    /// Records that the socket has accepted the whole response.
    package mutating func responseWritten() -> Action {
        guard case .finishing(let lingers) = phase else { return .nothing }
        phase = isReusable ? .idle : .draining
        if isReusable { return .readNextRequest }
        return lingers ? .linger : .close
    }

    /// Records that the client has closed its sending side. It may still be reading, or it may be gone.
    ///
    /// A response with a foreseeable end is completed (A83). A wait for a run or a message
    /// (`waitsIndefinitely`) and a stream of unknown length can be silent for days, so they are abandoned.
    package mutating func inputClosed(waitsIndefinitely: Bool) -> Action {
        isReusable = false
        switch phase {
        case .answering where !waitsIndefinitely, .streaming(_, hasKnownLength: true), .finishing, .closed:
            return .nothing
        case .idle, .receiving, .answering, .streaming, .draining: return .abort
        }
    }

    /// Records that the node is stopping. The current request may finish.
    package mutating func stop() -> Action {
        isStopping = true
        isReusable = false
        switch phase {
        case .idle: return .abort
        case .streaming(_, hasKnownLength: false): return .endStream
        default: return .nothing
        }
    }

    package func deadlinePassed() -> Action {
        if case .receiving = phase {
            .rejectSlowRequest
        } else {
            .abort
        }
    }

    /// Ends the connection, and returns the last phase, whose request or stream the caller must release.
    package mutating func close() -> Phase {
        isReusable = false
        return exchange(&phase, with: .closed)
    }
}
