import DequeModule

/// An adaptive concurrency limiter for the outgoing requests to one server.
///
/// The limit starts low, so that a burst to a fast server reuses a few connections. It grows quickly while
/// requests are queued, so that a slow but healthy server is not throttled. A request that has spent too much
/// of its timeout in the queue is rejected unsent, because it would probably time out after the server had
/// already processed it.
struct Admission {
    /// The maximum number of concurrent requests in one connection pool. A pool opens only one HTTP/2
    /// connection to a server, and RFC 9113 recommends that servers allow at least 100 streams on it.
    static let poolSize = 100
    static let tickInterval = Duration.milliseconds(100)
    static let initialLimit = 256
    static let growthPerTick = 128

    enum Decision: Equatable {
        case send(request: Int, pool: Int)
        case reject(request: Int)
    }

    private struct Waiter {
        var requestID: Int
        var timeout: Duration
        var ticksWaited = 0
    }

    let limitMax: Int
    private var limit: Int
    private(set) var activeCount = 0
    /// The number of active requests in each pool.
    private var activeCountByPool: [Int] = []
    private var waiters = Deque<Waiter>()
    private var cancelledRequests: Set<Int> = []
    /// The duration of the most recent request.
    private var lastLatency: Duration?

    init(limitMax: Int) {
        self.limitMax = limitMax
        limit = min(Self.initialLimit, limitMax)
    }

    /// Whether any request is queued. While this is true, the caller must call `tick` periodically.
    var hasWaiters: Bool { !waiters.isEmpty }

    mutating func enqueue(_ request: Int, timeout: Duration) -> [Decision] {
        waiters.append(Waiter(requestID: request, timeout: timeout))
        return admit()
    }

    /// Withdraws a request that is waiting.
    mutating func cancel(_ request: Int) { cancelledRequests.insert(request) }

    /// Ends a request and admits waiting requests. `duration` is nil if the request failed.
    mutating func finish(pool: Int, after duration: Duration?) -> [Decision] {
        activeCountByPool[pool] -= 1
        activeCount -= 1
        lastLatency = duration
        if activeCount == 0, waiters.isEmpty { limit = min(Self.initialLimit, limitMax) }
        return admit()
    }

    mutating func tick() -> [Decision] {
        var rejected: [Decision] = []
        var remaining = Deque<Waiter>()
        for var waiter in waiters where !cancelledRequests.contains(waiter.requestID) {
            waiter.ticksWaited += 1
            let isFast = lastLatency.map { $0 < waiter.timeout / 10 } ?? false
            if Self.tickInterval * waiter.ticksWaited > waiter.timeout / (isFast ? 2 : 10) {
                rejected.append(.reject(request: waiter.requestID))
            } else {
                remaining.append(waiter)
            }
        }
        if !rejected.isEmpty || !remaining.isEmpty { limit = min(limit + Self.growthPerTick, limitMax) }
        waiters = remaining
        cancelledRequests = []
        return rejected + admit()
    }

    private mutating func admit() -> [Decision] {
        var decisions: [Decision] = []
        while activeCount < limit, let waiter = waiters.popFirst() {
            guard cancelledRequests.remove(waiter.requestID) == nil else { continue }
            let pool = activeCountByPool.firstIndex { $0 < Self.poolSize } ?? activeCountByPool.count
            if pool == activeCountByPool.count { activeCountByPool.append(0) }
            activeCountByPool[pool] += 1
            activeCount += 1
            decisions.append(.send(request: waiter.requestID, pool: pool))
        }
        return decisions
    }
}
