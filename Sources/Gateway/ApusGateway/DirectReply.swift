import ApusProtocol
import Foundation
import NIOCore
import Synchronization

/// Allows the thread that produces an action's output to write the response, without waking the event loop.
///
/// The connection writes nothing until it has called `end()`, so each request has one response (R30).
final class DirectReply: Sendable {
    /// The time after which the connection calls `end()` if no input has arrived.
    static let lifetime: TimeAmount = .milliseconds(100)

    /// `@unchecked Sendable`: other threads read only the properties of `exchange` that no longer change.
    private struct State: @unchecked Sendable {
        /// The socket is a duplicate, because NIO may close its descriptor before it notifies the connection.
        var target: (exchange: HTTPExchange, socket: CInt)?
        /// The part of the response that the socket did not accept, or nil if no write was attempted.
        var unsent: ByteBuffer?
    }

    static let isOn: Bool = ProcessInfo.processInfo.environment["APUS_TRIAL_LEADS"]?.contains("2") ?? true
    private let state: Mutex<State>
    private let inbox: LoopWorkQueue
    private let drainTracker: DrainTracker

    /// Returns nil if another connection of the event loop has a direct reply. That bounds the descriptors,
    /// and leaves most writes to the event loop under load.
    init?(to exchange: HTTPExchange, on connection: HTTPConnectionHandler) {
        guard Self.isOn, !connection.inbox.hasDirectReply.load(ordering: .relaxed),
            let socket: CInt = try? connection.context?.pipeline.syncOperations
                .withUnsafeTransportIfAvailable(of: CInt.self, { fcntl($0, F_DUPFD_CLOEXEC, 0) }), socket >= 0
        else { return nil }
        (inbox, drainTracker) = (connection.inbox, connection.gateway.drainTracker)
        state = Mutex(State(target: (exchange, socket)))
        inbox.hasDirectReply.store(true, ordering: .relaxed)
    }

    /// Writes a small output without blocking. Unless it returns true, post the result to the connection.
    func write(_ result: Result<ActorReply, ActorError>) -> Bool {
        guard case .success(.output(let output)) = result, output.bytes.count <= BufferBudget.smallBytesMax,
            !drainTracker.hasBegun
        else { return false }
        return state.withLock { state in
            defer { release(&state) }
            guard let (exchange, socket) = state.target, case .success(let reply) = result.flatMap(\.readable)
            else { return false }
            var bytes: ByteBuffer = exchange.response(for: reply).encoded(for: exchange, keepAlive: true)
            // After an error, all bytes remain, and the event loop's write reports the error.
            bytes.readWithUnsafeReadableBytes { max(0, send(socket, $0.baseAddress, $0.count, 0)) }
            state.unsent = bytes
            return bytes.readableBytes == 0
        }
    }

    /// Prevents further writes. Returns the unsent part of the response, or nil if it has not begun.
    @discardableResult
    func end() -> ByteBuffer? {
        state.withLock { state in
            release(&state)
            return state.unsent
        }
    }

    private func release(_ state: inout State) {
        guard let target = state.target.take() else { return }
        close(target.socket)
        inbox.hasDirectReply.store(false, ordering: .relaxed)
    }
}
