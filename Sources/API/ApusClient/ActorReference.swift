import Apus
import ApusBase
import ApusProtocol
import ApusTransport

/// A reference to one actor, whose actions and queries you call as methods.
///
/// ```swift
/// let order = client.order("o-1")
/// try await order.addNote("Leave it at the door")
/// try await order.send(true, to: \.approval)
/// let result = try await order.awaitRun()
/// ```
///
/// Each call throws `ActorError` if the actor or its node returns an error, and `ClientError` if there is no
/// response.
@dynamicMemberLookup
public struct ActorReference<Definition: DurableActor>: Sendable {
    /// The actor's kind and key.
    public let address: ActorAddress
    /// The connection, or the error that every request throws if the address is invalid.
    private let connectionResult: Result<ApusConnection, ClientError>
    var prefersBuiltIns: Bool = false

    init(_ kind: Result<ActorKind, ActorError>, _ key: ActorKey, _ connection: ApusConnection) {
        let fault = key.validationError.map { ActorError.badRequest("\($0)") }
        switch (kind, fault) {
        case (.success(let kind), nil):
            (address, connectionResult) = (ActorAddress(kind: kind, key: key), .success(connection))
        case (.success(let kind), let fault?):
            (address, connectionResult) = (ActorAddress(kind: kind, key: key), .failure(.actor(fault)))
        case (.failure(let error), _):
            (address, connectionResult) = (ActorAddress(kind: .unknown, key: key), .failure(.actor(error)))
        }
    }

    var connection: ApusConnection { get throws(ClientError) { try connectionResult.get() } }

    /// Returns a callable action, as in `try await client.counter("a").increment(4)`.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> {
        BoundAction(address, connectionResult, path)
    }

    /// Returns a callable reference to an asynchronous action.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorAsyncAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> {
        BoundAction(address, connectionResult, path)
    }

    /// Returns a callable query, as in `try await client.counter("a").count()`.
    public subscript<Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorQuery<Definition, Output>>
    ) -> BoundAction<NoInput, Output> {
        BoundAction(address, connectionResult, path)
    }

    /// Returns a callable query that takes an input, as in `try await client.shop("a").price("tea")`.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorQueryWithInput<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> {
        BoundAction(address, connectionResult, path)
    }

    /// Returns a callable streaming action, as in `for try await number in client.timer("a").countdown(3) { …
    /// }`.
    public subscript<Input, Value>(
        dynamicMember path: KeyPath<Definition.Actions, ActorStreamAction<Definition, Input, Value>>
    ) -> BoundStreamAction<Input, Value> {
        let name = Result { try DeclarationTable<Definition.Actions>.shared.name(path) }
        return BoundStreamAction(address: address, connection: connectionResult, name: name)
    }

    /// Produces a compiler error for an action that the kind does not declare.
    @available(*, unavailable, message: "the kind has no action with this name and input type")
    @_disfavoredOverload
    public subscript(dynamicMember name: String) -> UndeclaredAction { UndeclaredAction() }

    /// Creates the actor if it does not exist. If it exists, the input is ignored.
    /// - Returns: Whether the actor was created.
    @discardableResult
    public func create(_ input: Definition.Input? = nil) async throws -> Bool {
        try requireUnambiguous("create", input: input == nil ? NoInput.self : Definition.Input.self)
        let payload = try input.map { Payload(try PayloadCoding.encode($0)) }
        return try await withUnwrappedErrors {
            try await connection.create(address, input: payload, ifAbsent: true)
        }.isNew
    }

    /// Sends a message, and returns its sequence number when it is durable.
    /// - Parameters:
    ///   - body: The message.
    ///   - queue: The queue.
    ///   - delay: The minimum time before the message is delivered.
    ///   - priority: A value from 0 to 9. Higher priorities are delivered first.
    ///   - deduplicationKey: The message is ignored if the queue received this key in the last 24 hours.
    @discardableResult
    public func send<Body, Reply>(
        _ body: Body, to queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, delay: Duration = .zero,
        priority: UInt8 = 0, deduplicationKey: String? = nil
    ) async throws -> UInt64 {
        let options = MessageOptions(
            delayMillis: delay.wholeMilliseconds, priority: priority, deduplicationKey: deduplicationKey)
        let name = try DeclarationTable<Definition.Queues>.shared.name(queue)
        let payload = Payload(try PayloadCoding.encode(body))
        return try await withUnwrappedErrors {
            try await connection.send(address, name, payload, options: options)
        }
    }

    /// Sends a message, and waits for its reply without a time limit. The options are those of `send`.
    public func request<Body, Reply>(
        _ body: Body, to queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, delay: Duration = .zero,
        priority: UInt8 = 0, deduplicationKey: String? = nil
    ) async throws -> Reply {
        let options = MessageOptions(
            delayMillis: delay.wholeMilliseconds, priority: priority, deduplicationKey: deduplicationKey)
        guard let reply = try await requestReply(body, queue, options, nil) else {
            throw ClientError.unexpectedReply
        }
        return reply
    }

    /// Sends a message, and waits up to `timeout` for its reply. On timeout, returns `nil` and leaves the
    /// message queued.
    public func request<Body, Reply>(
        _ body: Body, to queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, delay: Duration = .zero,
        priority: UInt8 = 0, deduplicationKey: String? = nil, within timeout: Duration
    ) async throws -> Reply? {
        let options = MessageOptions(
            delayMillis: delay.wholeMilliseconds, priority: priority, deduplicationKey: deduplicationKey)
        return try await requestReply(body, queue, options, timeout)
    }

    private func requestReply<Body, Reply>(
        _ body: Body, _ queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, _ options: MessageOptions,
        _ timeout: Duration?
    ) async throws -> Reply? {
        let name = try DeclarationTable<Definition.Queues>.shared.name(queue)
        let payload = Payload(try PayloadCoding.encode(body))
        let answer = try await withUnwrappedErrors {
            try await connection.request(address, name, payload, options: options, within: timeout)
        }
        return try answer.map { try ReceivedJSON.decode(Reply.self, from: $0.bytes) }
    }

    /// Subscribes to an event. The subscription is renewed after a lost connection.
    ///
    /// The sequence throws `ClientError.actor` if the node rejects the subscription, and
    /// `ClientError.slowConsumer` if too many events are unread.
    public func events<Value>(
        _ event: KeyPath<Definition.Events, Event<Value>>
    ) -> some AsyncSequence<Value, any Error> & Sendable {
        deliveries { () throws(ActorError) in try DeclarationTable<Definition.Events>.shared.name(event) }
            .map { delivery in try ReceivedJSON.decode(Value.self, from: delivery.payload.bytes) }
    }

    private func deliveries(
        _ name: () throws(ActorError) -> String
    ) -> AsyncThrowingStream<EventDelivery, any Error> {
        do { return try connection.events(address, try name()) } catch {
            return AsyncThrowingStream {
                $0.finish(throwing: (error as? ClientError)?.underlyingError ?? error)
            }
        }
    }

    /// Returns the actor's state and run status, without waking or creating the actor.
    public func snapshot() async throws -> ActorSnapshot<Definition.State> {
        try requireUnambiguous(read: "snapshot")
        let document = try await withUnwrappedErrors { try await connection.describe(address) }
        return try ActorSnapshot(description: document)
    }

    /// Applies a management command to the actor or its run, and records `person` as its author.
    ///
    /// ```swift
    /// try await client.order("order-123").steer(.recover, by: "ada")
    /// ```
    ///
    /// The command is refused if it would repeat an unreversed operation that `names` does not have.
    @discardableResult
    public func steer(
        _ command: Steering.Command, options: Steering.Options = [], repeating names: [String] = [],
        reason: String = "", by person: String = ""
    ) async throws -> SteeringOutcome {
        try await steer(Steering(command), options: options, repeating: names, reason: reason, by: person)
    }

    /// Applies a command that a factory of `Steering` has created, and records `person` as its author.
    ///
    /// ```swift
    /// try await client.order("order-123").steer(.failStep("charge"), reason: "the card is blocked")
    /// ```
    @discardableResult
    public func steer(
        _ command: Steering, options: Steering.Options = [], repeating names: [String] = [],
        reason: String = "", by person: String = ""
    ) async throws -> SteeringOutcome {
        let steering: Steering = command.with(options: options, repeating: names, reason: reason, by: person)
        return try await withUnwrappedErrors { try await connection.steer(address, steering) }
    }

    /// Destroys the actor and deletes its data, unless that would discard a rollback.
    public func destroy() async throws {
        try requireUnambiguous("destroy", input: NoInput.self)
        try await withUnwrappedErrors { try await connection.destroy(address) }
    }

    /// Destroys the actor, and discards the rollbacks that `.noRollback` and `.abandon` accept.
    public func destroy(options: Steering.Options) async throws {
        guard Steering.Options([.noRollback, .abandon]).isSuperset(of: options) else {
            throw ActorError.validation("destroy does not support one of these options", field: "options")
        }
        let deletion: ActorRequest.Operation = .delete(CommandCondition(options: options))
        _ = try await withUnwrappedErrors { try await connection.perform(deletion, on: address) }
    }
}

extension ActorReference: Equatable {
    /// Whether both references have the same address and the same client, as SwiftUI's `task(id:)` needs.
    public static func == (first: Self, second: Self) -> Bool {
        first.address == second.address && (try? first.connection) === (try? second.connection)
    }
}

/// An actor's state and run status at one moment.
public struct ActorSnapshot<State: Decodable & Sendable>: Decodable, Sendable {
    /// A summary of a workflow run.
    public struct Run: Decodable, Sendable {
        /// An error of a run.
        public struct Failure: Decodable, Sendable {
            /// The name of the error's type.
            public var type: String
            /// The error message.
            public var message: String
        }

        /// A running step or a wait.
        public struct Activity: Decodable, Hashable, Sendable {
            /// The kind of activity, such as `step`, `message` or `timer`. Later releases can add kinds.
            public var type: String
            /// The path of a running step.
            public var path: String?
            /// The number of a running step's attempt.
            public var attempt: Int?
            /// The queues in which the run waits for a message.
            public var queues: [String]?
            /// The address of the actor that the run waits for.
            public var target: String?
        }

        /// A management command that the run received.
        public struct Command: Decodable, Sendable {
            /// The time of the command.
            public var issuedAt: Timestamp { Timestamp(rawValue: Instant(at)?.micros ?? 0) }
            /// The time of the command, in RFC 3339 format. Prefer ``issuedAt``.
            public var at: String
            /// The command's name.
            public var command: String
            /// The caller who issued the command, if known.
            public var by: String?
            /// A description of the command's outcome.
            public var outcome: String
        }

        /// The run's status.
        public var runStatus: RunStatus { RunStatus(rawValue: status) }
        /// The time at which the run entered its status.
        public var statusChangedAt: Timestamp { Timestamp(rawValue: Instant(since)?.micros ?? 0) }
        /// The name of the run's status. Prefer ``runStatus``.
        public var status: String
        /// The time at which the run entered its status, in RFC 3339 format. Prefer ``statusChangedAt``.
        public var since: String
        /// A description of the run's current wait, if any.
        public var waitingFor: String?
        /// The step or wait that ``waitingFor`` describes.
        public var activity: Activity?
        /// The reason that the run is stalled or parked, or that a cancelled run needs recovery.
        public var reason: String?
        /// The run's failure, if any.
        public var failure: Failure?
        /// The name of the current operation, or of the step that made the run fail.
        public var step: String?
        /// The error that keeps the run from progressing, such as the last error of a step that it retries.
        public var error: Failure?
        /// A one-sentence explanation of the status, or `nil` if the node is too old to provide it.
        public var explanation: String?
        /// The latest management commands, oldest first, or `nil` if there were none.
        public var steering: [Command]?
    }

    /// The actor's state.
    public var state: State
    /// A summary of the actor's workflow run, if any.
    public var run: Run?
    /// Whether the actor is in memory.
    public var awake: Bool
}

extension ActorSnapshot where State: DurableState {
    init(description: Payload) throws {
        if description["state"] == nil { throw ActorError.unreadableState }
        // Nodes before release 0.8 send the stored state. Its version prevents a second migration.
        let migrated = try StateCoding.migratingState(State.self, in: description.bytes)
        self = try ReceivedJSON.decode(Self.self, from: migrated)
    }
}

/// An action or a query of one actor, ready to be called.
public struct BoundAction<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The connection and action name, or an error if the address or the declaration is invalid.
    private let connectionResult: Result<(connection: ApusConnection, name: String), ClientError>
    private let address: ActorAddress

    fileprivate init<Actions: Declarations>(
        _ address: ActorAddress, _ connectionResult: Result<ApusConnection, ClientError>,
        _ path: KeyPath<Actions, some NamedDeclaration>
    ) {
        self.address = address
        self.connectionResult = connectionResult.flatMap { connection in
            Result { () throws(ActorError) in (connection, try DeclarationTable<Actions>.shared.name(path)) }
                .mapError(ClientError.actor)
        }
    }

    /// Calls the action with `input` and returns its output.
    @discardableResult
    public func callAsFunction(_ input: Input) async throws -> Output {
        try await call(Payload(try PayloadCoding.encode(input)))
    }

    fileprivate func call(_ payload: Payload) async throws -> Output {
        let output = try await withUnwrappedErrors {
            let (connection, name) = try connectionResult.get()
            return try await connection.call(address, name, payload)
        }
        return try ReceivedJSON.decode(Output.self, from: output.bytes)
    }
}

extension BoundAction where Input == NoInput {
    /// Calls the action and returns its output.
    @discardableResult
    public func callAsFunction() async throws -> Output { try await call(.null) }
}

/// A placeholder for an action that no kind declares.
public struct UndeclaredAction: Sendable {
    @discardableResult
    public func callAsFunction(_ input: any Sendable...) async throws -> NoOutput { NoOutput() }
}

/// Runs `body`, and rethrows `ClientError.actor` as the underlying `ActorError`.
func withUnwrappedErrors<Value>(_ body: () async throws -> Value) async throws -> Value {
    do { return try await body() } catch let error as ClientError { throw error.underlyingError }
}

extension ClientError {
    var underlyingError: any Error {
        if case .actor(let error) = self { return error }
        return self
    }
}

extension ActorError {
    static let unreadableState: ActorError = ActorError(
        .stateUnreadable, "the node's code cannot decode the actor's stored state; see the node's log")
}
