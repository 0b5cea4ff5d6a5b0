import Logging
import NIOCore
import Synchronization

/// The event that ends an excess connection, because a newer one takes its place.
struct ConnectionEvicted: Sendable {}

/// The open connections of a gateway.
///
/// A few connections are accepted beyond the limit, so that a full node still responds to its probes. The
/// oldest of them yields to a new one, so silent clients cannot keep a probe out.
final class ConnectionRegistry: Sendable {
    /// The files of these connections come from the node's reserve.
    static let excessMax: Int = 32

    private struct State {
        /// All open connections, including the excess ones.
        var channels: [ObjectIdentifier: any Channel] = [:]
        var admittedCount: Int = 0
        /// The excess connections that have not been evicted, oldest first.
        var excess: [ObjectIdentifier] = []
        var nextWarningAt: NIODeadline = .distantPast
        var emptyPromise: EventLoopPromise<Void>?
    }

    private let limit: Int
    private let logger: Logger
    private let state = Mutex(State())

    init(limit: Int, logger: Logger) {
        self.limit = limit
        self.logger = logger
    }

    var count: Int { state.withLock { $0.channels.count } }

    /// Tracks a connection until it closes. Returns `false` if it is an excess connection.
    func add(_ channel: any Channel) -> Bool {
        let id = ObjectIdentifier(channel)
        let isAdmitted = state.withLock { state in
            state.channels[id] = channel
            guard state.admittedCount < limit else { return false }
            state.admittedCount += 1
            return true
        }
        if !isAdmitted { addExcess(id) }
        channel.closeFuture.whenComplete { _ in self.remove(id, wasAdmitted: isAdmitted) }
        return isAdmitted
    }

    private func addExcess(_ id: ObjectIdentifier) {
        let evicted = state.withLock { state -> (any Channel)? in
            state.excess.append(id)
            guard state.excess.count > Self.excessMax else { return nil }
            let oldest: ObjectIdentifier = state.excess.removeFirst()
            return state.channels[oldest]
        }
        if let evicted {
            // Defer the event, because the connection may not be active yet.
            evicted.eventLoop.execute { evicted.pipeline.fireUserInboundEventTriggered(ConnectionEvicted()) }
        }
        warnIfDue()
    }

    private func warnIfDue() {
        let now: NIODeadline = .now()
        let isDue = state.withLock { state in
            guard now >= state.nextWarningAt else { return false }
            state.nextWarningAt = now + .minutes(1)
            return true
        }
        guard isDue else { return }
        logger.warning(
            """
            new clients are rejected because the node has reached its limit of \(limit) connections; add \
            nodes, or raise the limit on open files if it is lower than 22,000
            """)
    }

    private func remove(_ id: ObjectIdentifier, wasAdmitted: Bool) {
        let promise = state.withLock { state -> EventLoopPromise<Void>? in
            state.channels[id] = nil
            if wasAdmitted {
                state.admittedCount -= 1
            } else {
                state.excess.removeAll { $0 == id }
            }
            return state.channels.isEmpty ? state.emptyPromise.take() : nil
        }
        promise?.succeed()
    }

    var all: [any Channel] { state.withLock { Array($0.channels.values) } }

    /// Returns a future that succeeds when all connections have closed.
    func whenEmpty(on loop: any EventLoop) -> EventLoopFuture<Void> {
        let promise = loop.makePromise(of: Void.self)
        let isEmpty = state.withLock { state in
            if !state.channels.isEmpty { state.emptyPromise = promise }
            return state.channels.isEmpty
        }
        if isEmpty { promise.succeed() }
        return promise.futureResult
    }
}
