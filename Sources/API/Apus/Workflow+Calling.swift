import ApusActorCore
import ApusBase
import ApusProtocol

extension Workflow {
    /// Sends a message to another actor exactly once. Creates that actor if necessary.
    ///
    /// ```swift
    /// try await workflow.send("approve", Approval(by: "me"), to: \.approval, of: \Shop.order, "order-1")
    /// ```
    ///
    /// The call returns when the message is recorded, and waits if too many messages are pending for the
    /// target's partition. An undeliverable message is stored with the sender and listed in its description.
    ///
    /// `delay` is the minimum time before delivery. Higher values of `priority`, from 0 to 9, are delivered
    /// first. The message is ignored if the queue received its `deduplicationKey` in the last 24 hours.
    /// - Throws: `message.too_large` if the body exceeds the queue's limit.
    public mutating func send<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., delay: Duration = .zero,
        priority: UInt8 = 0,
        deduplicationKey: String? = nil
    ) async throws {
        let post = try OutgoingPost(
            body, to: queue, of: ActorAddress.of(kind, key), delay: delay,
            options: MessageOptions(priority: priority, deduplicationKey: deduplicationKey))
        try await driver.send(name, in: scope, post, rollback: nil)
    }

    /// Sends a message to a completable queue of another actor exactly once, and waits for the reply.
    ///
    /// ```swift
    /// let price = try await workflow.request("quote", item, to: \.quotes, of: \Shop.supplier, "acme")
    /// ```
    /// `delay`, `priority` and `deduplicationKey` work as in `send`.
    /// - Throws: An `ActorError` if the queue's backlog is full, or if the other run fails on the message or
    ///   has ended. The error is recorded like a result.
    public mutating func request<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., delay: Duration = .zero,
        priority: UInt8 = 0,
        deduplicationKey: String? = nil
    ) async throws -> Reply {
        let call = try OutgoingCall(
            OutgoingPost(
                body, to: queue, of: ActorAddress.of(kind, key), delay: delay,
                options: MessageOptions(priority: priority, deduplicationKey: deduplicationKey)))
        // The result is never nil, because the call has no timeout.
        let reply = try await driver.call(name, in: scope, call, within: nil) ?? []
        return try recordReader(for: name).read(Reply.self, from: reply)
    }

    /// Sends a message to a completable queue of another actor, and waits up to `timeout` for the reply. On
    /// timeout, returns `nil` and leaves the message queued.
    public mutating func request<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., delay: Duration = .zero,
        priority: UInt8 = 0,
        deduplicationKey: String? = nil, within timeout: Duration
    ) async throws -> Reply? {
        let call = try OutgoingCall(
            OutgoingPost(
                body, to: queue, of: ActorAddress.of(kind, key), delay: delay,
                options: MessageOptions(priority: priority, deduplicationKey: deduplicationKey)))
        return try await driver.call(name, in: scope, call, within: timeout)
            .map { try recordReader(for: name).read(Reply.self, from: $0) }
    }

    /// Calls an action or a query of another actor exactly once. Creates that actor if necessary.
    ///
    /// ```swift
    /// let total = try await workflow.call("count", \Shop.counter, "a") { $0.increment(4) }
    /// ```
    ///
    /// If the run is rolled back, the turn `rollback` receives the action's output. It does not run if the
    /// action failed. If the call is still in flight, the rollback first waits for its outcome.
    /// - Throws: The `ActorError` that the other actor returns, which is recorded like a result.
    @discardableResult
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        action: (ActionsOf<Other>) -> ActionCall<Output>,
        rollback: (@Sendable (inout Turn<Definition>, Output) throws -> Void)? = nil
    ) async throws -> Output {
        let call = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        if let rollback {
            return try await CompensatedCall(name: name, call: call, rollback: rollback).perform(in: self)
        }
        // The result is never nil, because the call has no timeout.
        let output = try await driver.call(name, in: scope, call, within: nil) ?? []
        return try recordReader(for: name).read(Output.self, from: output)
    }

    /// Calls another actor. Returns `nil` if `timeout` elapses first, although the action may still run.
    ///
    /// With `rollback`, the method awaits a late response and reverses the call before it returns `nil`. The
    /// history then shows a race between the call and a timer.
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        within timeout: Duration,
        action: (ActionsOf<Other>) -> ActionCall<Output>,
        rollback: (@Sendable (inout Turn<Definition>, Output) throws -> Void)? = nil
    ) async throws -> Output? {
        let call = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        if let rollback {
            let compensated = CompensatedCall(name: name, call: call, rollback: rollback)
            return try await compensated.perform(in: &self, within: timeout)
        }
        return try await driver.call(name, in: scope, call, within: timeout)
            .map { try recordReader(for: name).read(Output.self, from: $0) }
    }
}

extension OutgoingCall {
    init(_ request: OutgoingPost) {
        var options: MessageOptions = request.options
        options.delayMillis = (UInt64(clamping: request.delay.wholeMicroseconds) + 999) / 1_000
        self.init(.request(queue: request.queue, body: request.body, options), of: request.target)
        inputType = request.bodyType
    }
}
