import ApusBase
import ApusProtocol
import DequeModule

/// The work that waits for one actor address. The queue manages the order, the deadlines and the cancellation
/// of its requests; `Dispatcher` decides when they run.
///
/// A reply can call back into the queue, so every method removes requests before it replies to them.
final class WaitQueue {
    /// A sender that waits for the completion of its message.
    struct Sender {
        var request: ShardRequest
        var message: UInt64
        /// When the sender stops waiting, in microseconds since 1970, or nil to wait indefinitely.
        var timeout: UInt64?

        var hasIdentity: Bool { request.request.identityInActor != nil }
    }

    /// Requests that arrived while the actor was busy or its data was not cached. They are all older than
    /// those in `readyRequests`.
    private var blockedRequests: [ShardRequest] = []
    /// Requests that start as soon as the partition is served.
    private var readyRequests = Deque<ShardRequest>()
    /// Whether `Dispatcher` is draining `readyRequests`. If so, new requests must be queued to preserve their
    /// order.
    private(set) var isDraining = false
    /// The senders that await replies, allocated on first use.
    private var senders: WaitingSenders?
    /// The clients that wait for the end of the run.
    private(set) var runWaiters: [ShardRequest] = []
    /// The other runs that wait for the end of the run, by the identity of their stored call.
    private var waitingRuns: OrderedTable<RequestIdentity, ShardRequest> = OrderedTable()
    /// A lower bound on the deadlines of the queued requests, which lets `expire` return early.
    private var earliestDeadline = UInt64.max
    /// Closures to run when the current turn ends, before any queued request.
    var afterTurn = Deque<() -> Void>()
    /// Closures to run after the actor is unloaded.
    var afterUnload: [() -> Void] = []

    var hasBlockedRequests: Bool { !blockedRequests.isEmpty }
    var senderCount: Int { senders?.count ?? 0 }
    /// Whether a handover must store an identity for a sender, which needs the actor in memory.
    var hasUnidentifiedSenders: Bool { senders?.unidentifiedCount ?? 0 > 0 }
    var blockedCount: Int { blockedRequests.count }
    var readyCount: Int { readyRequests.count }
    /// Whether any request is waiting, in which case the slot must be kept even if the actor is not in
    /// memory.
    var isInUse: Bool { isDraining || hasWaiters }
    /// Whether a request waits for a turn, a reply or the end of the run.
    var hasWaiters: Bool {
        hasBlockedRequests || senderCount > 0 || !runWaiters.isEmpty || !waitingRuns.isEmpty
    }

    // MARK: Requests that have not started

    func block(_ request: ShardRequest) {
        trackDeadline(of: request)
        blockedRequests.append(request)
    }

    /// Blocks a request that was about to start. It precedes the requests that arrived while it loaded the
    /// actor.
    func putBack(_ request: ShardRequest) {
        trackDeadline(of: request)
        blockedRequests.insert(request, at: 0)
    }

    /// Adds a request at the back. Returns whether the caller must start draining the queue.
    func append(_ request: ShardRequest) -> Bool {
        trackDeadline(of: request)
        readyRequests.append(request)
        return !exchange(&isDraining, with: true)
    }

    /// Adds a request at the front. Returns whether the caller must start draining the queue.
    func prepend(_ request: ShardRequest) -> Bool {
        trackDeadline(of: request)
        readyRequests.prepend(request)
        return !exchange(&isDraining, with: true)
    }

    /// Makes the blocked requests ready, ahead of later arrivals.
    /// - Returns: whether the caller must start to drain the queue.
    func unblock() -> Bool {
        guard hasBlockedRequests else { return false }
        readyRequests.prepend(contentsOf: exchange(&blockedRequests, with: []))
        return !exchange(&isDraining, with: true)
    }

    /// Removes the next ready request. Draining ends when this returns nil.
    func next() -> ShardRequest? {
        isDraining = !readyRequests.isEmpty
        return readyRequests.popFirst()
    }

    func hasReadyOrderedCall(from sender: ActorAddress) -> Bool {
        readyRequests.contains { $0.keepsOrder && $0.sender == sender }
    }

    func hasBlockedOrderedCall(from sender: ActorAddress) -> Bool {
        blockedRequests.contains { $0.keepsOrder && $0.sender == sender }
    }

    func failUnstarted(_ error: ActorError) {
        let requests = exchange(&blockedRequests, with: []) + exchange(&readyRequests, with: [])
        for request in requests { request.reply(.failure(error)) }
    }

    // MARK: Requests that wait for an outcome

    func add(_ sender: Sender) {
        if senders == nil { senders = WaitingSenders() }
        senders?.add(sender)
    }

    func senders(of message: UInt64) -> [Sender] { senders?.senders(of: message) ?? [] }
    func takeSenders() -> [Sender] { senders?.takeAll() ?? [] }
    func takeSenders(of message: UInt64) -> [Sender] { senders?.take(of: message) ?? [] }
    func takeSenders(timedOutAt time: UInt64) -> [Sender] { senders?.take(timedOutAt: time) ?? [] }

    /// Fails all waiting senders with `error`.
    /// - Parameters:
    ///   - isPending: Returns whether a message may still be processed. If so, the error reports that.
    ///   - takesOver: Returns true if it takes responsibility for replying to the request.
    func failSenders(
        _ error: ActorError, isPending: (UInt64) -> Bool = { _ in false },
        unless takesOver: (ShardRequest) -> Bool = { _ in false }
    ) {
        for sender in takeSenders() where !takesOver(sender.request) {
            let pending = isPending(sender.message) ? sender.message : nil
            sender.request.reply(.failure(error.adding(pendingMessage: pending)))
        }
    }

    /// The earliest time at which a waiting sender times out, or `.max` if none has a timeout.
    var nextTimeout: UInt64 { senders?.nextTimeout ?? .max }

    func awaitRun(_ request: ShardRequest) {
        trackDeadline(of: request)
        guard request.isStoredCall, let identity = request.request.identity else {
            runWaiters.append(request)
            return
        }
        // The release of a parked actor repeats its stored calls.
        waitingRuns.removeValue(forKey: identity)?.abandon()
        waitingRuns.append(request, forKey: identity)
    }

    /// Drops another run's wait for the end of the run. Returns false if `sender` has no such wait.
    func withdrawWait(_ identity: RequestIdentity, of sender: ActorAddress) -> Bool {
        func isWait(_ request: ShardRequest) -> Bool {
            guard case .awaitRun = request.request.operation else { return false }
            return request.request.identity == identity && request.sender == sender
        }
        if let request = waitingRuns[identity], isWait(request) {
            waitingRuns.removeValue(forKey: identity)
            request.abandon()
            return true
        }
        // The wait may not have started yet, because the actor is busy.
        let unstarted = take(where: isWait)
        for request in unstarted { request.abandon() }
        return !unstarted.isEmpty
    }

    func endRun(_ result: Result<ActorReply, ActorError>) {
        let requests = exchange(&runWaiters, with: []) + exchange(&waitingRuns, with: OrderedTable()).values
        for request in requests { request.reply(result) }
    }

    // MARK: All requests

    /// Fails the queued requests whose deadline has passed. Senders that await a reply are exempt, because
    /// their messages are already stored.
    /// - Parameter now: The current time, in microseconds of the monotonic clock.
    func expire(at now: UInt64) {
        guard earliestDeadline <= now else { return }
        earliestDeadline = .max
        let expired = take { request in
            if let deadline = request.deadline, deadline <= now { return true }
            trackDeadline(of: request)
            return false
        }
        for request in expired { request.reply(.failure(.deadlineExceeded)) }
    }

    private func trackDeadline(of request: ShardRequest) {
        earliestDeadline = min(earliestDeadline, request.deadline ?? .max)
    }

    /// Removes a request that its client has cancelled. Has no effect if the request is already running.
    func cancel(_ request: ShardRequest) {
        let isSender = senders?.take(request) != nil
        if isSender || !take(where: { $0 === request }).isEmpty { request.abandon() }
    }

    /// Takes over the requests that were waiting in `old`, the previous queue for the same actor address.
    func takeRequests(from old: WaitQueue) {
        swap(&blockedRequests, &old.blockedRequests)
        swap(&readyRequests, &old.readyRequests)
        swap(&isDraining, &old.isDraining)
        swap(&earliestDeadline, &old.earliestDeadline)
        swap(&senders, &old.senders)
        swap(&runWaiters, &old.runWaiters)
        swap(&waitingRuns, &old.waitingRuns)
    }

    private func take(where matches: (ShardRequest) -> Bool) -> [ShardRequest] {
        var taken: [ShardRequest] = []
        func take(_ request: ShardRequest) -> Bool {
            guard matches(request) else { return false }
            taken.append(request)
            return true
        }
        blockedRequests.removeAll(where: take)
        readyRequests.removeAll(where: take)
        runWaiters.removeAll(where: take)
        for request in waitingRuns.values {
            let isTaken = take(request)
            if isTaken, let identity = request.request.identity { waitingRuns.removeValue(forKey: identity) }
        }
        return taken
    }
}
