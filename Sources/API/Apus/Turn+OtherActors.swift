import ApusActorCore
import ApusBase
import ApusProtocol

/// Operations on other actors. Each takes effect exactly once if the turn commits. Operations and messages
/// for the same target arrive in order. If an operation fails, this actor stores the failure, as it does for
/// an undeliverable message.
extension Turn {
    /// Calls an action of another actor after the turn commits, and discards its result.
    ///
    /// ```swift
    /// turn.call(\Shop.counter, "a") { $0.increment(4) }
    /// ```
    public mutating func call<R: Registry, Other: DurableActor, Output>(
        _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) {
        post { try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key)) }
    }

    /// Creates another actor and starts its run after the turn commits, unless that actor exists.
    public mutating func create<R: Registry, Other: DurableActor>(
        _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., input: Other.Input? = nil
    ) {
        post {
            let input = try input.map { try PayloadCoding.encode($0) } ?? Payload.null.bytes
            return OutgoingCall(.create(input: input), of: try .of(kind, key))
        }
    }

    /// Destroys another actor after the turn commits, if that actor exists.
    ///
    /// ```swift
    /// func onDestroy(_ turn: inout Turn<Self>) { turn.destroy(\Desk.assistant, turn.key) }
    /// ```
    public mutating func destroy<R: Registry, Other: DurableActor>(
        _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...
    ) {
        post { OutgoingCall(.destroy, of: try .of(kind, key)) }
    }

    private mutating func post(_ call: () throws -> OutgoingCall) {
        do {
            effects.posts.append(OutgoingPost(oneWay: try call()))
        } catch {
            deferredError = error
        }
    }
}
