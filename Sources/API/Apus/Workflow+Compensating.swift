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
}
