import Apus
import ApusBase
import NIOHTTP1
import Synchronization

@_exported import struct ApusBase.ServerSentEvent

/// An HTTP response whose body is read while it arrives.
///
/// ```swift
/// let response = try await HTTP.stream(HTTPCall("GET", "https://jobs.example/7/progress"))
/// for try await event in response.events { print(event.data) }
/// ```
///
/// Read the body once, through ``body``, ``events`` or ``collect()``. A slow reader slows the server down
/// instead of using memory. Releasing the response before its end closes the connection.
public final class HTTPStream: Sendable {
    /// The HTTP status code.
    public let status: Int
    /// The headers in their original order. A name can occur more than once.
    public let headers: [(name: String, value: String)]
    private let exchange: HTTPExchange
    private let bytesMax: Int
    private let decoder: Mutex<ContentDecoder?>
    /// Whether the response has a length or chunked framing. If not, a lost connection is indistinguishable
    /// from the end of the body.
    private let hasLength: Bool
    private let progress: CallProgress
    private let isDiscarded = Atomic(false)

    init(_ head: HTTPResponseHead, _ exchange: HTTPExchange, for call: HTTPCall, progress: CallProgress) {
        self.progress = progress
        status = Int(head.status.code)
        self.exchange = exchange
        bytesMax = call.answerBytesMax
        var fields = head.headers
        hasLength = fields.contains(name: "Content-Length") || fields.contains(name: "Transfer-Encoding")
        // Partial content is not decompressed, because that requires the whole compressed body.
        let hasWholeBody = call.method != "HEAD" && ![204, 206, 304].contains(head.status.code)
        let coding = fields["Content-Encoding"].joined(separator: ",").lowercased()
        let decoder = hasWholeBody && !coding.isEmpty ? ContentDecoder(coding: coding) : nil
        if decoder != nil {
            for name in ["Content-Encoding", "Content-Length"] { fields.remove(name: name) }
        }
        headers = fields.map { ($0.name, $0.value) }
        self.decoder = Mutex(decoder)
    }

    /// Returns the next part of the decompressed body, or `nil` at its end.
    private func read() async throws -> [UInt8]? {
        guard decoder.withLock({ $0 != nil }) else { return try await exchange.read() }
        while true {
            try Task.checkCancellation()
            do {
                if let piece = try decoder.withLock({ try $0?.next() }) { return piece }
            } catch {
                throw unreadable("\(error)")
            }
            guard let bytes = try await exchange.read() else { break }
            decoder.withLock { $0?.append(bytes) }
        }
        if decoder.withLock({ $0?.isComplete == true }) { return nil }
        let problem = "the response's compressed body is incomplete"
        if hasLength { throw unreadable(problem) }
        throw HTTPCallError.brokenOff(problem)
    }

    /// Returns the error for a body that a retry would receive again.
    private func unreadable(_ problem: String) -> Unretryable {
        Unretryable(problem, isInDoubt: progress.isBeyondFailure)
    }

    deinit {
        if !isDiscarded.load(ordering: .relaxed) { exchange.cancel() }
    }

    /// Returns the first header with this name, ignoring case.
    public func header(_ name: String) -> String? {
        HTTPAnswer(status: status, headers: headers).header(name)
    }

    /// The decompressed body, in chunks of any size. Iteration throws ``HTTPCallError`` if it is cut off.
    public var body: some AsyncSequence<[UInt8], any Error> & Sendable { Chunks(stream: self) }

    /// The body as server-sent events, each limited to ``HTTPCall/answerBytesMax``.
    public var events: some AsyncSequence<ServerSentEvent, any Error> & Sendable {
        Events(stream: self, parser: EventStreamParser(eventBytesMax: bytesMax))
    }

    /// Reads the rest of the body, up to ``HTTPCall/answerBytesMax``.
    public func collect() async throws -> HTTPAnswer {
        var answer = HTTPAnswer(status: status, headers: headers)
        answer.progress = progress
        while true {
            let chunk: [UInt8]?
            // For an error response, ignore a truncated or damaged body, because the status alone determines
            // whether the step retries.
            do {
                chunk = try await read()
            } catch  where status >= 400 && !(error is CancellationError) {
                break
            }
            guard let chunk else { break }
            answer.body += chunk
            guard answer.body.count <= bytesMax else {
                // A 5xx status leaves the outcome unknown, whatever the size of its body.
                if status >= 500 || (progress.needsConclusiveResponse && !progress.isExecuted) { break }
                throw unreadable("the response exceeds the limit of \(bytesMax) bytes")
            }
        }
        return answer
    }

    /// Discards the rest of the body. If the body ends within one second, the connection is reused; otherwise
    /// it is closed.
    public func discardRemainder() {
        isDiscarded.store(true, ordering: .relaxed)
        exchange.cancelAfterGracePeriod()
    }

    private struct Chunks: AsyncSequence, AsyncIteratorProtocol, Sendable {
        let stream: HTTPStream

        func makeAsyncIterator() -> Self { self }

        func next(isolation actor: isolated (any Actor)?) async throws -> [UInt8]? {
            // Keep the `HTTPStream` alive during the read, because its `deinit` cancels the request.
            defer { withExtendedLifetime(stream) {} }
            return try await stream.read()
        }
    }

    private struct Events: AsyncSequence, AsyncIteratorProtocol, Sendable {
        let stream: HTTPStream
        var parser: EventStreamParser
        var pendingEvents: ArraySlice<ServerSentEvent> = []

        func makeAsyncIterator() -> Self { self }

        mutating func next(isolation actor: isolated (any Actor)?) async throws -> ServerSentEvent? {
            while pendingEvents.isEmpty {
                guard let chunk = try await stream.read() else { return nil }
                do {
                    pendingEvents = try parser.parse(chunk)[...]
                } catch {
                    throw stream.unreadable(
                        "a server-sent event exceeds the limit of \(stream.bytesMax) bytes")
                }
            }
            return pendingEvents.popFirst()
        }
    }
}
