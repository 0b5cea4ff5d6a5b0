import ApusTracing
import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import Synchronization

/// One request and its response. Passes the response from the event loop to a task, with backpressure.
///
/// The delegate API is used instead of the async one because it reports whether the request was sent, and
/// because its task can be cancelled from a timer while the body is being read.
final class HTTPExchange: HTTPClientResponseDelegate, Sendable {
    typealias Response = Void

    /// Reading from the connection pauses while this many bytes are buffered.
    private static let bufferBytesMax = 256 << 10

    private struct State {
        var task: HTTPClient.Task<Void>?
        var isSent = false
        var head: HTTPResponseHead?
        var buffer: [UInt8] = []
        /// The result. It is set once, by the end of the response, a failure, a timeout or cancellation.
        var outcome: Result<Void, any Error>?
        var failure: HTTPClientFailure?
        var readers: [CheckedContinuation<Void, Never>] = []
        /// Completed when the reader has emptied a full buffer.
        var drainPromise: EventLoopPromise<Void>?
        var lastActivity = NIODeadline.now()
        var deadline: NIODeadline?
        var idleTimeout: TimeAmount?
        var timer: Scheduled<Void>?
    }

    private let permit: ServerGate.Permit
    private let span: TraceSpan?
    private let state = Mutex(State())

    init(permit: ServerGate.Permit, span: TraceSpan?) { (self.permit, self.span) = (permit, span) }

    func start(
        _ request: HTTPClient.Request, on client: HTTPClient, deadline: NIODeadline?, idleTimeout: Duration?
    ) {
        guard !Task.isCancelled else { return finish(.failure(CancellationError())) }
        let task = client.execute(request: request, delegate: self)
        state.withLock { state in
            (state.task, state.deadline) = (task, deadline)
            state.idleTimeout = idleTimeout.map { TimeAmount($0) }
        }
        task.futureResult.whenComplete { [self] result in
            let translated = state.withLock { state in
                result.mapError { error in
                    let failure = HTTPClientFailure(error, wasSent: state.isSent)
                    if state.outcome == nil { state.failure = failure }
                    return failure.publicError
                }
            }
            finish(translated)
        }
        checkTimeouts()
    }

    // MARK: Reading

    /// The error from async-http-client, if any. It is nil after a timeout or a cancellation.
    var failure: HTTPClientFailure? { state.withLock { $0.failure } }

    /// Whether the server may have received a request that has ended without a response.
    var mayHaveArrived: Bool {
        // After a timeout or a cancellation, the event loop can still be writing the request.
        state.withLock { $0.failure?.mayHaveArrived ?? true }
    }

    func head() async throws -> HTTPResponseHead {
        await wait { $0.head != nil }
        return try state.withLock { state in
            if let head = state.head { return head }
            try state.outcome?.get()
            throw HTTPCallError.brokenOff("closed by the peer")
        }
    }

    /// Returns the buffered part of the body, or `nil` at its end. If the exchange failed, throws only after
    /// all received bytes have been returned.
    func read() async throws -> [UInt8]? {
        await wait { !$0.buffer.isEmpty }
        try Task.checkCancellation()
        let (bytes, pause, outcome) = state.withLock { state in
            defer { state.buffer = [] }
            if state.drainPromise != nil { state.lastActivity = .now() }
            return (state.buffer, state.drainPromise.take(), state.outcome)
        }
        pause?.succeed()
        guard bytes.isEmpty else { return bytes }
        try outcome?.get()
        return nil
    }

    /// Waits until the condition holds or the exchange has ended.
    private func wait(until condition: (State) -> Bool) async {
        await withTaskCancellationHandler {
            while state.withLock({ $0.outcome == nil && !condition($0) }) {
                await withCheckedContinuation { reader in
                    let isReady = state.withLock { state in
                        let isReady = state.outcome != nil || condition(state)
                        if !isReady { state.readers.append(reader) }
                        return isReady
                    }
                    if isReady { reader.resume() }
                }
            }
        } onCancel: {
            cancel()
        }
    }

    // MARK: Ending

    func cancel() { finish(.failure(CancellationError())) }

    /// Cancels the exchange after one second. If the response ends sooner, its connection can be reused.
    func cancelAfterGracePeriod() {
        state.withLock { $0.deadline = .now() + .seconds(1) }
        checkTimeouts()
    }

    private func finish(_ outcome: Result<Void, any Error>) {
        let succeeded = (try? outcome.get()) != nil
        let before: State? = state.withLock { state in
            defer { (state.task, state.timer, state.drainPromise, state.readers) = (nil, nil, nil, []) }
            guard state.outcome == nil else { return nil }
            // A reader that sees the outcome can send its next request at once, on the same connection.
            if succeeded { permit.countIdleConnection() }
            state.outcome = outcome
            return state
        }
        guard let before else { return }
        if !succeeded { before.task?.cancel() }
        before.timer?.cancel()
        before.drainPromise?.succeed()
        permit.release(succeeded: succeeded)
        span?.end(outcome, status: before.head.map { Int($0.status.code) })
        for reader in before.readers { reader.resume() }
    }

    /// Ends the exchange if a timeout has passed, and otherwise schedules the next check.
    private func checkTimeouts() {
        let hasExpired = state.withLock { state in
            // Time spent paused for a slow reader does not count toward the idle timeout.
            let idleSince = state.drainPromise == nil ? state.lastActivity : .now()
            let limits = [state.deadline, state.idleTimeout.map { idleSince + $0 }].compactMap { $0 }
            guard state.outcome == nil, let next = limits.min() else { return false }
            guard next > .now() else { return true }
            state.timer?.cancel()
            state.timer = state.task?.eventLoop.scheduleTask(deadline: next) { self.checkTimeouts() }
            return false
        }
        if hasExpired { finish(.failure(HTTPCallError.timedOut)) }
    }

    // MARK: HTTPClientResponseDelegate

    func didSendRequestHead(task: HTTPClient.Task<Void>, _ head: HTTPRequestHead) {
        state.withLock { $0.isSent = true }
    }

    func didReceiveHead(task: HTTPClient.Task<Void>, _ head: HTTPResponseHead) -> EventLoopFuture<Void> {
        receive(on: task.eventLoop) { $0.head = head }
    }

    func didReceiveBodyPart(task: HTTPClient.Task<Void>, _ buffer: ByteBuffer) -> EventLoopFuture<Void> {
        receive(on: task.eventLoop) { $0.buffer.append(contentsOf: buffer.readableBytesView) }
    }

    func didFinishRequest(task: HTTPClient.Task<Void>) {}

    private func receive(on loop: any EventLoop, _ store: (inout State) -> Void) -> EventLoopFuture<Void> {
        var readers: [CheckedContinuation<Void, Never>] = []
        let pause: EventLoopPromise<Void>? = state.withLock { state in
            guard state.outcome == nil else { return nil }
            store(&state)
            state.lastActivity = .now()
            swap(&readers, &state.readers)
            if state.buffer.count >= Self.bufferBytesMax { state.drainPromise = loop.makePromise() }
            return state.drainPromise
        }
        for reader in readers { reader.resume() }
        return pause?.futureResult ?? loop.makeSucceededVoidFuture()
    }
}
