import ApusBase

/// One JSON value as UTF-8 bytes. The code that creates a payload is responsible for validating it.
public struct Payload: Hashable, Sendable {
    /// The encoded bytes.
    public var bytes: [UInt8]
    /// Wraps encoded bytes without validating them.
    public init(_ bytes: [UInt8]) { self.bytes = bytes }
    /// Wraps JSON text without validating it.
    public init(_ text: String) { bytes = Array(text.utf8) }
    /// The JSON value `null`.
    public static let null = Payload("null")
    /// The bytes decoded as UTF-8.
    public var text: String { String(decoding: bytes, as: UTF8.self) }
}

/// Identifies a request so that duplicates can be detected (A13).
package enum RequestIdentity: Hashable, Sendable {
    /// A numbered request of a client session. The client has received all replies up to `acknowledged`.
    case session(SessionID, sequence: UInt64, acknowledged: UInt64)
    /// An idempotency key of up to 255 bytes, which is stored for 24 hours.
    case key(String)
}

/// A request to one actor, independent of the transport over which it arrived.
package struct ActorRequest: Sendable {
    /// The parsed input of an `OperationDefinition`. Each case has its own handler in the runtime.
    package enum Operation: Sendable {
        // Large, rarely used cases are `indirect` to keep the enum small, because every request is copied
        // several times.

        /// Creates the actor with an optional input, unless it exists.
        case getOrCreate(input: Payload?)
        /// Creates the actor, or fails with `actor.duplicate_key`.
        case create(input: Payload?)
        /// Describes the actor and its run. Never wakes or creates the actor.
        case describe
        /// The history of the run. Never wakes or creates the actor.
        case history
        /// Performs any other read-only operation, as defined by a `ReadOperation`. Never wakes or creates
        /// the actor.
        indirect case read(any ReadOperation)
        /// Waits until the run ends, and returns its output. Never wakes the actor.
        case awaitRun
        /// Performs an action or a query; creates the actor if it is absent.
        case action(String, input: Payload)
        /// Performs an action for an operator, even if it is internal. Never creates the actor.
        indirect case callInternal(InternalCall)
        /// Enqueues a message; creates the actor if it is absent.
        case send(queue: String, body: Payload, options: MessageOptions = MessageOptions())
        /// Enqueues a message and waits for its completion. If `timeoutMillis` is 0, the reply is `timedOut`
        /// unless the message is already complete. If it is `nil`, there is no timeout.
        case request(
            queue: String, body: Payload, timeoutMillis: UInt64?, options: MessageOptions = MessageOptions())
        /// Reads a durable stream as a streamed reply. Never wakes or creates the actor.
        case readStream(Payload)
        /// Yields an event's values to the reply stream until the request fails or is abandoned. Submit it
        /// with `ActorService.subscribe`.
        case subscribe(event: String)
        /// Destroys the actor and deletes its data.
        case destroy
        /// Destroys the actor if it meets a condition. The reply is an `output` with a `SteeringOutcome`.
        indirect case delete(CommandCondition)
        /// Applies a management command. The reply is an `output` with a `SteeringOutcome`.
        indirect case steer(Steering)
        /// Accesses the actor's database directly, bypassing its code. The reply is an `output`.
        indirect case database(DatabaseRequest)
        /// Passes an HTTP request to `onRequest`; creates the actor if it is absent. The reply is streamed.
        indirect case http(RawRequest)
        /// Opens, uses, closes or lists connections.
        case connection(ConnectionRequest)
        /// Writes, reads, lists or deletes blobs. The reply is an `output`.
        indirect case blob(BlobRequest)
        /// Receives or performs the jobs of a remote task. The reply is an `output`.
        indirect case job(JobRequest)
    }

    package var target: ActorAddress
    package var operation: Operation
    package var identity: RequestIdentity?
    /// The client's remaining timeout when the node received the request, if it sent one. The node does not
    /// start a request after its timeout (A63).
    package var timeLeftMillis: UInt64?
    /// The partition's epoch in the client's routing map, or `nil` if the client does not route requests
    /// itself. If this node knows a newer epoch with another owner, it redirects the client instead of
    /// forwarding the request (A60).
    package var assumedEpoch: Epoch?
    /// Whether a client's call creates an absent actor. If false, the call fails with `actor.not_found`.
    package var createsAbsentActor: Bool = true
    /// The authenticated sender's identity, to which the idempotency key is bound. `nil` if the sender is
    /// unknown.
    package var caller: String?
    /// The client's identity, connection and trace, as exposed to the actor's code. `nil` if the request is
    /// not from a client.
    package var context: RequestContext?
    /// The trace of a request that an actor sent. A client's trace is part of `context`.
    package var actorTrace: TraceContext?
    /// The actor whose asynchronous action makes this call. The reply waits until that actor has received the
    /// target's earlier messages.
    package var callingActor: ActorAddress?
    package var trace: TraceContext? { context?.trace ?? actorTrace }
    /// The encoded `RequestOrigin`, which is stored with a queued message or sent with a forwarded request.
    package var encodedOrigin: [UInt8]? { RequestOrigin(client: context, trace: trace).encoded() }
    /// Receives the values of a streamed reply; nil if the client can receive only one value.
    package var stream: (any ReplyStream)?

    package init(
        target: ActorAddress, operation: Operation, identity: RequestIdentity? = nil,
        timeLeftMillis: UInt64? = nil, assumedEpoch: Epoch? = nil
    ) {
        self.target = target
        self.operation = operation
        self.identity = identity
        self.timeLeftMillis = timeLeftMillis
        self.assumedEpoch = assumedEpoch
    }
}

/// The reply to an `ActorRequest`.
package enum ActorReply: Hashable, Sendable {
    /// The reply to `getOrCreate` and `create`: whether the actor is new, and its description.
    case created(Bool, Payload)
    /// A JSON object, such as the reply to `describe` or `history`.
    case document(Payload)
    /// The output of an action.
    case output(Payload)
    /// The reply to `send`: the message's ID within its actor.
    case accepted(UInt64)
    /// The reply to `request`: the value with which the actor completed the message.
    case completed(Payload)
    case timedOut
    /// The reply to `destroy`.
    case destroyed
}

/// An event for a subscriber, delivered after the turn that emitted it has committed.
public struct EventDelivery: Hashable, Sendable {
    /// The actor that emitted the event.
    public var actor: ActorAddress
    /// The event's name.
    public var event: String
    /// The event's encoded value.
    public var payload: Payload
    /// The position after which a subscription can resume, or `nil` if the event is not retained.
    public var position: String?
    /// Whether the event contains only part of the pending data. To receive more, the subscriber must
    /// subscribe again after this event's position.
    public var isPartial = false
    /// If set, this delivery is not an event but ends the subscription with this error.
    public var ending: ActorError?

    /// Creates a delivery of an event from `actor`.
    public init(
        actor: ActorAddress, event: String, payload: Payload, position: String? = nil, isPartial: Bool = false
    ) {
        self.actor = actor
        self.event = event
        self.payload = payload
        self.position = position
        self.isPartial = isPartial
    }

    /// Creates the delivery that ends a subscription.
    public init(ending: ActorError, event: String, of actor: ActorAddress) {
        self.init(actor: actor, event: event, payload: .null)
        self.ending = ending
    }
}

/// The interface through which a gateway reaches actors. `ActorHost` and `ClusterService` implement it, and
/// any thread can call it.
package protocol ActorService: Sendable {
    /// The kinds that this node serves, by name.
    var kinds: [String] { get }

    /// The reason why the node cannot serve any requests, or `nil` if it is healthy.
    var healthProblem: ActorError? { get }

    /// The time of a test clock in microseconds since 1970, or `nil` if the system clock is used.
    var virtualTime: UInt64? { get }

    /// Performs a request. `reply` is called exactly once, on any thread, after all state that the reply
    /// depends on is durable (R17). A streamed reply yields its values to `request.stream` first.
    /// - Returns: A token for `abandon`.
    @discardableResult
    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken

    /// Stops waiting for a request's reply, because its caller has disconnected or cancelled. A message that
    /// was already accepted stays queued.
    func abandon(_ token: RequestToken)

    /// Returns the names of the events that a kind declares. Throws if this node does not serve the kind.
    func events(of kind: ActorKind) throws(ActorError) -> [String]

    /// The node's status for `/healthz` and `apus status`, as a JSON object.
    func status() async -> Payload

    /// The node's metrics, for `/metrics`.
    func metrics() async -> [NodeMetric]

    /// This node's actors and partitions with the highest recent load.
    func busiest(limit: Int) async -> LoadDocument

    /// Whether the node's replicas have caught up at least once since the process started.
    var hasCaughtUp: Bool { get }

    /// The reason why a new cluster does not serve requests yet, or `nil` after its bootstrap.
    var bootstrapAdvice: String? { get }

    /// Lists up to `limit` stored actors in address order. Returns a JSON object whose `actors` array has
    /// each actor's address and a short description.
    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload
}

extension ActorService {
    package var healthProblem: ActorError? { nil }
    package var virtualTime: UInt64? { nil }
    package func metrics() async -> [NodeMetric] { [] }
    package func busiest(limit: Int) async -> LoadDocument { LoadDocument() }
    package var hasCaughtUp: Bool { true }
    package var bootstrapAdvice: String? { nil }
}

/// Identifies a pending request on one node.
package struct RequestToken: Hashable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
}
