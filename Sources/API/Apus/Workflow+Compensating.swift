import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A turn that reverses a call, a sent message or another turn.
package struct TurnCompensation: Sendable {
    /// Runs the turn, given the recorded result of the operation.
    package let body: @Sendable (_ result: [UInt8], _ now: Timestamp) throws -> TurnEffects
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
        return try await perform(call, named: name, rollback: rollback)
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
        let calling = Branch<Definition, TimedCall<Output>>("call") { branch in
            do {
                return .answered(try await branch.perform(call, named: name, rollback: rollback))
            } catch let error as ActorError {
                return .rejected(error)
            }
        }
        let timer = Branch<Definition, TimedCall<Output>>("timer") { branch in
            try await branch.sleep("timeout", for: timeout)
            return .timedOut
        }
        switch try await race(name, calling, timer) {
        case .answered(let output): return output
        case .rejected(let error): throw error
        case .timedOut: return nil
        }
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
        return try await perform(OutgoingCall(post), named: name, rollback: rollback)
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
        try await driver.send(name, in: scope, post, rollback: turnCompensation(rollback))
    }

    /// Changes the actor in one turn. If the run is rolled back, the turn `rollback` receives the result.
    @discardableResult
    public mutating func turn<Value: Codable & Sendable>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value,
        rollback: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void
    ) async throws -> Value {
        let request = TurnRequest(
            name: name, scope: scope, body: erasedBody(body), rollback: turnCompensation(rollback, of: name))
        return try recordReader(for: name).value(of: try await driver.turn(request), as: Value.self)
    }

    /// Changes the actor in one turn, and runs the turn `rollback` if the run is rolled back.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        _ = try await driver.turn(
            TurnRequest(
                name: name, scope: scope, body: erasedVoidTurn(body), rollback: turnCompensation(rollback)))
    }

    private func perform<Output: Codable & Sendable>(
        _ call: OutgoingCall, named name: String,
        rollback: @escaping @Sendable (inout Turn<Definition>, Output) throws -> Void
    ) async throws -> Output {
        var call = call
        call.rollback = turnCompensation(rollback, of: name)
        // The result is never nil, because the call has no timeout.
        let output = try await driver.call(name, in: scope, call, within: nil) ?? []
        return try recordReader(for: name).read(Output.self, from: output)
    }

    func turnCompensation(
        _ rollback: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> TurnCompensation {
        TurnCompensation { [instance] _, now in try instance.runTurn(now: now) { try rollback(&$0) }.effects }
    }

    private func turnCompensation<Value: Codable & Sendable>(
        _ rollback: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void, of name: String
    ) -> TurnCompensation {
        // Use the root scope, because the operation's own scope may have ended before the compensation runs.
        let record = RecordReader(driver: driver, scope: .root, path: path, name: name)
        return TurnCompensation { [instance] result, now in
            let value = try record.read(Value.self, from: result)
            return try instance.runTurn(now: now) { try rollback(&$0, value) }.effects
        }
    }
}

/// The recorded outcome of a compensated call with a timeout. Only a successful branch ends a race.
private enum TimedCall<Output: Codable & Sendable>: Codable, Sendable {
    case answered(Output)
    case rejected(ActorError)
    case timedOut
}
