import ApusBase
import ApusProtocol

/// The pending requests and subscriptions of a client, across all its connections. Performs no I/O.
///
/// Nodes store each reply for deduplication until the client acknowledges its sequence number. All
/// connections share one sequence. The client acknowledges a number only after all requests up to it are
/// complete, so a retry on any connection can still get the stored reply.
package struct RequestLedger {
    package typealias Reply = @Sendable (Result<ActorReply, ClientError>) -> Void
    /// Receives a value of a streamed reply, and its position.
    package typealias ValueHandler = @Sendable (Payload, String?) -> Void

    package struct PendingRequest {
        var frame: RequestFrame
        var reply: Reply
        /// The deadline, on the client's clock.
        var deadline: Duration?
        /// The connection that carries the request. A request is never in flight on two connections at once.
        var link: ClientLinkID?
        /// The time at which the request was last sent.
        var sentAt = Duration.zero
        /// The number of redirects followed.
        var redirectCount = 0
        /// The number of delayed retries.
        var retryCount = 0
        /// The number of times that the connection was lost while the request was in flight.
        var connectionLosses = 0
        /// The connection that last rejected the request. The next attempt prefers another one.
        var rejectedBy: ClientLinkID?
        /// The callback for streamed values, or `nil` if the caller expects a single reply.
        var onValue: ValueHandler?
        var progress = StreamProgress.none
        var observer: StreamFlow.Observer?
        /// The event's name if the request is a subscription. A subscription uses only the target and the
        /// position of `frame`.
        var event: String?

        /// These retries take one to two minutes with the default backoff.
        private static let undecidedRetriesMax: Int = 125

        /// Whether the request is retried after `authorize` has failed. A new request reports the failure.
        var outlastsUndecidedAccess: Bool {
            // A node does not confirm a wait, so only an earlier retry shows that the wait is not new.
            let isResuming: Bool = deadline == nil && (progress != .none || retryCount > 0)
            return isResuming && (event != nil || retryCount < Self.undecidedRetriesMax)
        }

        func report(_ flow: StreamFlow, _ effects: inout [RoutingCore.Effect]) {
            if let observer { effects.append(.flow(observer, flow)) }
        }

        func cancellation(id: UInt64) -> ClientFrame { event == nil ? .cancel(id: id) : .unsubscribe(id: id) }
    }

    package let session: SessionID
    private var nextID: UInt64 = 1
    private var nextSequence: UInt64 = 1
    /// All requests up to this sequence number are complete or abandoned.
    package private(set) var acknowledgedSequence: UInt64 = 0
    /// The requests that have a sequence number, in ascending order. Completed entries are removed once they
    /// outnumber the pending requests, so that one slow request cannot make the list grow without bound.
    private(set) var sequencedRequests: [(id: UInt64, sequence: UInt64)] = []
    /// The index of the first pending entry in `sequencedRequests`.
    private var firstPendingIndex = 0
    package var pending: [UInt64: PendingRequest] = [:]
    private var subscriptionCount: Int = 0
    /// The number of entries in `pending` that are not subscriptions.
    package var requestCount: Int { pending.count - subscriptionCount }

    init(session: SessionID) { self.session = session }

    mutating func allocateID() -> UInt64 {
        defer { nextID += 1 }
        return nextID
    }

    /// Registers a request and returns its ID.
    mutating func begin(
        _ target: ActorAddress, _ operation: RequestFrame.Operation, deadline: Duration?,
        event: String? = nil, reply: @escaping Reply
    ) -> UInt64 {
        let id = allocateID()
        var frame = RequestFrame(target: target, operation: operation)
        // Reads are safe to repeat, so they need no sequence number and the node stores no reply.
        if !operation.isReadOnly {
            frame.sequence = nextSequence
            sequencedRequests.append((id, nextSequence))
            nextSequence += 1
        }
        pending[id] = PendingRequest(frame: frame, reply: reply, deadline: deadline, event: event)
        if event != nil { subscriptionCount += 1 }
        return id
    }

    /// Builds the request's frame with the current acknowledgement and remaining timeout.
    func frame(_ id: UInt64, _ request: PendingRequest, epoch: Epoch?, now: Duration) -> ClientFrame {
        var frame = request.frame
        if let event = request.event {
            return .subscribe(id: id, frame.target, event: event, after: frame.after)
        }
        frame.acknowledged = acknowledgedSequence
        frame.timeLeftMillis = request.deadline.map { ($0 - now).wholeMilliseconds }
        frame.epoch = epoch
        return .request(id: id, frame)
    }

    /// Removes a completed or abandoned request. Returns `nil` if it was already removed.
    mutating func finish(_ id: UInt64) -> PendingRequest? {
        guard let found = pending.removeValue(forKey: id) else { return nil }
        if found.event != nil { subscriptionCount -= 1 }
        if found.frame.sequence != nil { acknowledge() }
        return found
    }

    /// Removes the sequence number of a pending request, so that later requests can be acknowledged.
    mutating func releaseSequence(of id: UInt64) {
        if pending[id]?.frame.sequence.take() != nil { acknowledge() }
    }

    private mutating func acknowledge() {
        while firstPendingIndex < sequencedRequests.count,
            pending[sequencedRequests[firstPendingIndex].id]?.frame.sequence == nil
        {
            firstPendingIndex += 1
        }
        acknowledgedSequence =
            (firstPendingIndex < sequencedRequests.count
                ? sequencedRequests[firstPendingIndex].sequence : nextSequence) - 1
        guard sequencedRequests.count > 2 * pending.count + 64 else { return }
        sequencedRequests.removeFirst(firstPendingIndex)
        sequencedRequests.removeAll { pending[$0.id]?.frame.sequence == nil }
        firstPendingIndex = 0
    }

    /// Returns the requests whose deadline has passed.
    func overdueRequests(at now: Duration) -> [UInt64] {
        pending.filter { entry in entry.value.deadline.map { $0 <= now } ?? false }.map(\.key).sorted()
    }

    /// Increments `connectionLosses` for each request on `link` that could have crashed the node. Returns the
    /// IDs of the requests that have reached `limit`.
    mutating func recordDisconnect(of link: ClientLinkID, limit: Int) -> [UInt64] {
        let lost = pending.filter { $0.value.link == link && $0.value.frame.operation.mayCrashNode }.keys
        for id in lost { pending[id]?.connectionLosses += 1 }
        return lost.filter { pending[$0]?.connectionLosses ?? 0 >= limit }.sorted()
    }

    /// Returns the subscriptions and then the requests among `ids`, each in their original order.
    func inSendingOrder(_ ids: some Sequence<UInt64>) -> [UInt64] {
        let sorted: [UInt64] = ids.sorted()
        return sorted.filter { pending[$0]?.event != nil } + sorted.filter { pending[$0]?.event == nil }
    }

    func pendingIDs(_ link: ClientLinkID) -> [UInt64] {
        inSendingOrder(pending.filter { $0.value.link == link }.keys)
    }
}

extension ActorError {
    static func outcomeUnknown(after connectionLosses: Int) -> ActorError {
        ActorError(
            .outcomeUnknown,
            """
            the connection was lost \
            \(connectionLosses) times before a response arrived; the request may have been executed
            """)
    }
}

extension RequestFrame.Operation {
    /// Whether executing the operation could crash a node. Only these operations have a limit on retries
    /// after a lost connection.
    fileprivate var mayCrashNode: Bool {
        switch self {
        case .call, .create, .destroy: !isReadOnly
        case .send, .request, .get, .history: false
        }
    }

    var isReadOnly: Bool {
        switch self {
        case .get, .history: true
        case .call(let action, _):
            OperationDefinition.named(action: action).map { [.never, .watches].contains($0.activation) }
                ?? false
        default: false
        }
    }
}

/// Exponential backoff. Half of each delay is random, so that clients do not all retry at once.
package struct Backoff {
    package var minimum: Duration
    package var maximum: Duration

    package init(minimum: Duration, maximum: Duration) {
        self.minimum = minimum
        self.maximum = maximum
    }

    /// Returns the delay after `attempts` consecutive failures, given a random number from 0 to 1.
    package func delay(attempts: Int, jitter: Double) -> Duration {
        var pause = minimum
        for _ in 1..<max(2, min(attempts, 32)) where attempts > 1 && pause < maximum { pause *= 2 }
        pause = min(pause, maximum)
        return max(minimum, pause / 2 + pause / 2 * jitter)
    }
}
