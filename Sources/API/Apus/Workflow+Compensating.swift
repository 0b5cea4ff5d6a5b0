import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A turn that reverses a call, a sent message or another turn.
package struct TurnCompensation: Sendable {
    /// Runs the turn, given the recorded result of the operation.
    package let body: @Sendable (_ result: [UInt8], _ now: Timestamp) throws -> TurnEffects
    /// The type of the argument of the call or message that the turn reverses.
    package var argumentType: Any.Type?
}

/// The operations whose `rollback:` is a turn. It commits exactly once, with its changes, calls and messages.
extension Workflow {
    /// Calls another actor, and reverses the call if the run is rolled back.
    ///
    /// ```swift
    /// try await workflow.call("take", \Shop.article, name) {
    ///     $0.take(1)
    /// } rollback: { turn, _ in
    ///     turn.call(\Shop.article, name) { $0.deliver(1) }
    /// }
    /// ```
    ///
    /// `rollback` receives the action's output, and does not run if the action failed. If the call is still
    /// in flight, the rollback first waits for its outcome.
    /// - Throws: The `ActorError` that the other actor returns, which is recorded like a result.
    @discardableResult
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        action: (ActionsOf<Other>) -> ActionCall<Output>,
        rollback: @escaping @Sendable (inout Turn<Definition>, Output) throws -> Void
    ) async throws -> Output {
        let call = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        return try await CompensatedCall(name: name, call: call, rollback: rollback).perform(in: self)
    }

    /// Calls another actor, and returns `nil` if `timeout` elapses first.
    ///
    /// If the run is rolled back, the call is reversed even if it took effect after the timeout. The history
    /// shows a race between the call and a timer.
    public mutating func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        within timeout: Duration,
        action: (ActionsOf<Other>) -> ActionCall<Output>,
        rollback: @escaping @Sendable (inout Turn<Definition>, Output) throws -> Void
    ) async throws -> Output? {
        let call = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        return try await CompensatedCall(name: name, call: call, rollback: rollback).perform(
            in: &self, within: timeout)
    }

    /// Sends a request to another actor's queue, and reverses it if the run is rolled back.
    ///
    /// `rollback` receives the reply, for which it waits if necessary. It does not run if the request failed.
    public mutating func request<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., priority: UInt8 = 0,
        rollback: @escaping @Sendable (inout Turn<Definition>, Reply) throws -> Void
    ) async throws -> Reply {
        let post = try OutgoingPost(
            body, to: queue, of: ActorAddress.of(kind, key), delay: .zero,
            options: MessageOptions(priority: priority))
        return try await CompensatedCall(name: name, call: OutgoingCall(post), rollback: rollback).perform(
            in: self)
    }

    /// Sends a message to another actor, and runs the turn `rollback` if the run is rolled back.
    ///
    /// It has no `delay`, which would let the reversal overtake the message, and no `deduplicationKey`, with
    /// which the run could not know whether the message took effect.
    public mutating func send<R: Registry, Other: DurableActor, Body, Reply>(
        _ name: String, _ body: Body, to queue: KeyPath<Other.Queues, QueueOf<Body, Reply>>,
        of kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., priority: UInt8 = 0,
        rollback: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        let post = try OutgoingPost(
            body, to: queue, of: ActorAddress.of(kind, key), delay: .zero,
            options: MessageOptions(priority: priority))
        var compensation: TurnCompensation = erasure.turnCompensation(rollback)
        compensation.argumentType = post.bodyType
        try await driver.send(name, in: scope, post, rollback: compensation)
    }

    /// Changes the actor in one turn. If the run is rolled back, the turn `rollback` receives the result.
    @discardableResult
    public mutating func turn<Value: Codable & Sendable>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value,
        rollback: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void
    ) async throws -> Value {
        let request = TurnRequest(
            name: name, scope: scope, body: erasure.turn(body),
            rollback: erasure.turnCompensation(rollback, of: name))
        return try recordReader(for: name).value(of: try await driver.turn(request), as: Value.self)
    }

    /// Changes the actor in one turn, and runs the turn `rollback` if the run is rolled back.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        _ = try await driver.turn(
            TurnRequest(
                name: name, scope: scope, body: erasure.voidTurn(body),
                rollback: erasure.turnCompensation(rollback)))
    }
}
