import ApusBase

extension ActorService {
    /// Subscribes to an event. `deliver` receives the events in order, on any thread.
    ///
    /// Delivery starts with the retained events after `position`. If `position` is `nil` or unknown, it
    /// starts with the oldest retained event. Subscribing neither creates the actor nor keeps it awake. If
    /// the subscription fails, the last delivery has an `ending`.
    /// - Returns: A token for `abandon`.
    package func subscribe(
        to event: String, of actor: ActorAddress, after position: String? = nil,
        deliver: @escaping @Sendable (EventDelivery) -> Void
    ) throws(ActorError) -> RequestToken {
        // Check the name here, so that clients get the error even while the actor's partition has no owner.
        let known: [String] = try events(of: actor.kind)
        guard known.contains(event) || event == ClientWire.changesEvent || event == AccessNotice.event else {
            throw .eventUnknown(event, kind: actor.kind, known: known)
        }
        var request: ActorRequest = ActorRequest(target: actor, operation: .subscribe(event: event))
        request.stream = ReplyChannel(StreamStart(position: position)) { part in
            guard case .event(let payload, let position, let isPartial) = part else { return }
            deliver(
                EventDelivery(
                    actor: actor, event: event, payload: payload, position: position, isPartial: isPartial))
        }
        return submit(request) { result in
            guard case .failure(let error) = result else { return }
            deliver(EventDelivery(ending: error, event: event, of: actor))
        }
    }
}
