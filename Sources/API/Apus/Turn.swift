import ApusActorCore
import ApusBase
import ApusProtocol

/// A transaction on one actor. Its changes commit together, exactly once, or not at all.
///
/// Actions, lifecycle hooks, `Workflow.turn` and the `commit:` closure of a step receive a turn. A turn is
/// synchronous, so no other code of the actor interleaves with it. A turn that throws changes nothing.
///
/// ```swift
/// try await workflow.turn("ship") { turn in
///     turn.state.status = "shipped"
///     turn.broadcast(\.statusChanged, "shipped")
/// }
/// ```
public struct Turn<Definition: DurableActor>: ~Copyable, Sendable {
    /// The actor's state. Changes become visible and durable with the turn.
    public var state: Definition.State
    /// The in-memory value that `makeMemory` created when the actor woke. It is never stored.
    ///
    /// Like the state, it keeps the turn's changes only if the turn succeeds.
    public var memory: Definition.MakeMemoryOutput
    /// The actor's key.
    public let key: ActorKey
    /// The time of the turn, which never goes backward within the actor's partition.
    public let now: Timestamp
    /// The actor's SQLite database. Changes commit together with the turn.
    public let db: Database
    /// The time at which a scheduled action was due, or `nil` if no schedule started this turn.
    public let scheduledAt: Timestamp?
    /// The client whose request started this turn, in an action, `onCreate` or `onDestroy`.
    ///
    /// It is `nil` in turns that a run, a schedule or another actor started, and for requests that were
    /// forwarded before a cluster finished upgrading. Therefore never treat `nil` as a trusted caller.
    public internal(set) var caller: RequestContext?
    var effects = TurnEffects()
    let instance: TypedInstance<Definition>
    /// The pending connection changes, or nil until the turn changes a connection or sends to one.
    var connectionDraft: ConnectionDraft?
    /// The counter from which names for unnamed schedules are generated. It restarts in each activation.
    var scheduleNumber: UInt64
    /// A deferred error from a non-throwing method, such as `send`. It fails the whole turn.
    var deferredError: (any Error)?
    private(set) var discardsUnreadValues: Bool = false

    /// The actor struct, which provides its dependencies.
    public var definition: Definition { instance.definition }

    var streams: any StreamSource { instance.streams }

    /// Sends an event to its subscribers and to all connections after the turn commits.
    ///
    /// An event larger than 512 KiB fails an action, and stalls a run.
    public mutating func broadcast<Payload>(
        _ event: KeyPath<Definition.Events, Event<Payload>>, _ payload: Payload
    ) {
        do {
            let table = DeclarationTable<Definition.Events>.shared
            let (name, payload) = (try table.name(event), try PayloadCoding.encode(payload))
            try ConnectionLimits.checkSize(ofEvent: name, payload)
            effects.broadcasts.append((name, payload))
            if instance.connections != nil {
                changeConnections { try $0.send(event: name, payload, to: .all) }
            }
        } catch { deferredError = error }
    }

    /// Sends a message to one of this actor's queues when the turn commits.
    ///
    /// A turn can send up to 1,024 messages.
    /// - Parameters:
    ///   - body: The message.
    ///   - queue: The queue.
    ///   - delay: The minimum time before the message is delivered.
    ///   - priority: A value from 0 to 9. Higher priorities are delivered first.
    ///   - deduplicationKey: The message is ignored if the queue received this key in the last 24 hours.
    public mutating func send<Body, Reply>(
        _ body: Body, to queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, delay: Duration = .zero,
        priority: UInt8 = 0, deduplicationKey: String? = nil
    ) {
        do {
            let table = DeclarationTable<Definition.Queues>.shared
            let options = MessageOptions(priority: priority, deduplicationKey: deduplicationKey)
            try options.validate()
            effects.messages.append(
                OutgoingMessage(
                    queue: try table.name(queue), body: try PayloadCoding.encode(body),
                    rules: table.group[keyPath: queue].rules, delay: delay, options: options,
                    sender: caller?.encoded()))
        } catch { deferredError = error }
    }

    /// Sends a message to another actor exactly once, if the turn commits. Creates that actor if necessary.
    ///
    /// ```swift
    /// turn.send(Approval(approved: true), to: \.approval, of: \Shop.order, "order-123")
    /// ```
    ///
    /// Messages from one actor to another arrive in order. An undeliverable message is stored with the sender
    /// and listed in its description. The turn fails with `message.too_large` if the body exceeds the queue's
    /// limit, and with `outbox.full` if too many messages are waiting for the target's partition.
    /// - Parameters:
    ///   - body: The message.
    ///   - queue: The target's queue.
    ///   - kind: The target's kind, as a key path into the registry.
    ///   - key: The target's key.
    ///   - delay: The minimum time before the message is delivered.
    ///   - priority: A value from 0 to 9. Higher priorities are delivered first.
    ///   - deduplicationKey: The message is ignored if the queue received this key in the last 24 hours.
    public mutating func send<R: Registry, Other: DurableActor, Body, Reply>(
        _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>, of kind: KeyPath<R, Other>,
        _ key: any ActorKeyConvertible..., delay: Duration = .zero, priority: UInt8 = 0,
        deduplicationKey: String? = nil
    ) {
        send(
            body, queue, kind, key, delay,
            MessageOptions(priority: priority, deduplicationKey: deduplicationKey))
    }

    private mutating func send<R: Registry, Other: DurableActor, Body, Reply>(
        _ body: Body, _ queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>, _ kind: KeyPath<R, Other>,
        _ key: [any ActorKeyConvertible], _ delay: Duration, _ options: MessageOptions
    ) {
        do {
            effects.posts.append(
                try OutgoingPost(
                    body, to: queue, of: ActorAddress.of(kind, key), delay: delay, options: options))
        } catch { deferredError = error }
    }

    /// Destroys the actor when the turn commits. This deletes its data and frees its key.
    ///
    /// If a rollback is due or owed, the run and the schedules stop, and the actor rejects requests until
    /// those rollbacks have ended. It is deleted then. Completed work stays in effect.
    public mutating func destroy() { effects.destroysActor = true }

    /// Erases the stored properties that `State` does not read, and those that were set aside, when the turn
    /// commits.
    ///
    /// Resetting ``state`` keeps such values for other releases. Call this method to erase personal data.
    public mutating func discardUnreadValues() { discardsUnreadValues = true }

    /// Exempts this actor from its kind's ``RetentionPolicy``. It can still be destroyed explicitly.
    public mutating func keep() { effects.isRetentionExempt = true }

    /// Reverses ``keep()``, so that the kind's retention policy applies to this actor again.
    public mutating func unkeep() { effects.isRetentionExempt = false }

    /// Records a person's decision in the node's audit log when the turn commits.
    ///
    /// ```swift
    /// turn.audit("approve refund \(refund.id)")
    /// ```
    /// - Parameters:
    ///   - decision: The decision. The log keeps its first 512 bytes.
    ///   - person: The person who decided. The default is the name of the turn's ``caller``.
    public mutating func audit(_ decision: String, by person: String? = nil) {
        effects.decisions.append(
            (decision.prefix(bytes: 512), (person ?? caller?.name ?? "").prefix(bytes: 512)))
    }

    /// Makes the turn fail with `actor.run_ended` if it sends to the actor's own queues after the run has
    /// ended.
    package mutating func requireRun() { effects.needsRun = true }
}

/// The read-only view of an actor that a query receives.
public struct ActorView<Definition: DurableActor>: Sendable {
    /// The actor's state.
    public let state: Definition.State
    /// The actor's key.
    public let key: ActorKey
    /// The current time on the actor's clock.
    public let now: Timestamp
    /// The client that sent the query. See ``Turn/caller``.
    public let caller: RequestContext?
    /// The actor's SQLite database, for reading.
    public let db: Database
    let instance: TypedInstance<Definition>

    /// The actor's in-memory value. See ``Turn/memory``.
    public var memory: Definition.MakeMemoryOutput { instance.memory }
    /// The actor struct, which provides its dependencies.
    public var definition: Definition { instance.definition }

    var streams: any StreamSource { instance.streams }
}

/// A message that a turn puts into a queue.
package struct OutgoingMessage: Sendable {
    package var queue: String
    package var body: [UInt8]
    package var rules: QueueRules
    package var delay: Duration
    /// The delivery options. The delay in these options is ignored; use the more precise `delay` property.
    package var options: MessageOptions
    /// The encoded context of the client whose request caused the message.
    package var sender: [UInt8]?

    package init(
        queue: String, body: [UInt8], rules: QueueRules, delay: Duration, options: MessageOptions,
        sender: [UInt8]? = nil
    ) {
        self.sender = sender
        self.queue = queue
        self.body = body
        self.rules = rules
        self.delay = delay
        self.options = options
    }
}

/// The changes that a turn made, for the host to validate and record.
package struct TurnEffects: Sendable {
    /// The new state, if it changed.
    package var state: [UInt8]?
    /// The encoded `AttributeRecord` of the new state, if the kind has search attributes.
    package var attributes: [UInt8]?
    package var broadcasts: [(event: String, payload: [UInt8])] = []
    package var decisions: [(text: String, person: String)] = []
    package var messages: [OutgoingMessage] = []
    package var posts: [OutgoingPost] = []
    /// The messages to sub-agents, to which the limits of `posts` do not apply.
    package var cleanupPosts: [OutgoingPost] = []
    package var schedules: [ScheduleChange] = []
    package var streams: [StreamChange] = []
    package var blobs: [BlobChange] = []
    package var connections: [ConnectionChange] = []
    package var countedEvents: [CountedEvent] = []
    /// All reasons why the actor now needs attention, or nil if the turn does not report them.
    package var attention: Set<AttentionReason>?
    /// Whether the new state has values that were set aside, or nil if that is unchanged.
    package var hasSetAsideValues: Bool?
    /// Applies the turn's changes to the actor's `memory`. Call it when the turn can no longer fail.
    package var commitMemory: (@Sendable () -> Void)?
    package var destroysActor = false
    /// Whether a client has requested the destruction, which therefore waits for no rollback.
    package var isDeletedByClient: Bool = false
    /// Whether the actor is exempt from retention from now on; nil if that is unchanged.
    package var isRetentionExempt: Bool?
    /// Whether sending to the actor's own queues fails the turn if the run has ended. Otherwise such messages
    /// are stored as undelivered.
    package var needsRun = false
    package init() {}

    /// Whether the turn has any effect that an `ActorPart` must validate or apply.
    package var concernsParts: Bool {
        !broadcasts.isEmpty || !messages.isEmpty || !posts.isEmpty || !schedules.isEmpty || !streams.isEmpty
            || !connections.isEmpty || !decisions.isEmpty || !blobs.isEmpty || !countedEvents.isEmpty
            || isRetentionExempt != nil || attention != nil || attributes != nil || hasSetAsideValues != nil
    }
}
