import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Synchronization

/// An event subscription and the owner to which it is currently attached.
final class RoutedSubscription: Sendable {
    enum Attachment {
        /// The subscription is waiting for the actor's partition to have an owner.
        case unattached
        case attaching
        case host(SubscriptionID)
        /// Attached to an owner on another node. The value is the call ID in `PeerExchange`.
        case peer(UInt64)
        case over
    }

    let id: SubscriptionID
    let event: String
    let actor: ActorAddress
    let deliver: @Sendable (EventDelivery) -> Void
    let attachment = Mutex(Attachment.unattached)
    /// `start` is the event position from which to resume after reattaching. `isNameOnly` is true if the
    /// owner runs an older release that does not support positions.
    private let progress: Mutex<(start: EventStart, isNameOnly: Bool)>

    init(
        _ id: SubscriptionID, to event: String, of actor: ActorAddress, after position: String?,
        deliver: @escaping @Sendable (EventDelivery) -> Void
    ) {
        progress = Mutex((EventStart(after: position), false))
        self.id = id
        self.event = event
        self.actor = actor
        self.deliver = deliver
    }

    var hasEnded: Bool { if case .over = attachment.withLock({ $0 }) { true } else { false } }

    /// Changes the state from `unattached` to `attaching`, so that only one caller attaches the subscription.
    /// Returns false in any other state.
    func beginAttaching() -> Bool {
        attachment.withLock { place in
            guard case .unattached = place else { return false }
            place = .attaching
            return true
        }
    }

    /// Records the attachment. Returns false if the subscription has ended, in which case the caller must
    /// detach it.
    func recordAttachment(_ new: Attachment) -> Bool {
        attachment.withLock { place in
            if case .over = place { return false }
            place = new
            return true
        }
    }

    /// The event position to resume from, or nil if the owner's release does not support positions.
    var start: EventStart? { progress.withLock { $0.isNameOnly ? nil : $0.start } }

    func notify(_ delivery: EventDelivery) {
        guard !hasEnded else { return }
        if let position = delivery.position {
            progress.withLock { $0.start = EventStart(after: position) }
        }
        deliver(delivery)
    }

    func resetFallback() { progress.withLock { $0.isNameOnly = false } }

    /// Makes the next attempt subscribe without a start position, for owners on an older release. Returns
    /// false if this fallback was already tried.
    func fallBackToName() -> Bool {
        progress.withLock { progress in
            defer { progress.isNameOnly = true }
            return !progress.isNameOnly
        }
    }

    /// Marks the subscription as detached. Returns false if it has ended and must not be reattached.
    func markDetached() -> Bool {
        attachment.withLock { place in
            if case .over = place { return false }
            place = .unattached
            return true
        }
    }
}

/// Event subscriptions. When an actor's owner changes, its subscriptions are reattached to the new owner.
/// Events emitted during the change are delivered if the actor retains them, and no event is delivered twice
/// (A40).
extension ClusterService {
    package func subscribe(
        to event: String, of actor: ActorAddress, after position: String?,
        deliver: @escaping @Sendable (EventDelivery) -> Void
    ) throws(ActorError) -> SubscriptionID {
        // Validate the kind and event name with a temporary local subscription. All nodes define the same
        // actor kinds.
        if event != ClientWire.changesEvent {
            let probe = try local.subscribe(to: event, of: actor) { _ in }
            local.unsubscribe(probe)
        } else if !kinds.contains(actor.kind.name) {
            throw .kindNotFound(actor.kind.name, known: kinds)
        }
        let id = SubscriptionID(rawValue: allocateID())
        let subscription = RoutedSubscription(id, to: event, of: actor, after: position, deliver: deliver)
        subscriptions.withLock { $0[id] = subscription }
        loop.post { [self] in attach(subscription) }
        return id
    }

    package func unsubscribe(_ id: SubscriptionID) {
        guard let subscription = subscriptions.withLock({ $0.removeValue(forKey: id) }) else { return }
        let place = subscription.attachment.withLock { place in
            defer { place = .over }
            return place
        }
        detach(place)
    }

    private func detach(_ place: RoutedSubscription.Attachment) {
        switch place {
        case .host(let id): local.unsubscribe(id)
        case .peer(let id): loop.post { [exchange] in exchange.assumeIsolated { $0.unsubscribe(id) } }
        case .unattached, .attaching, .over: break
        }
    }

    func retrySubscriptions() {
        let waiting = detachedSubscriptions.withLock { detached in
            defer { detached = [] }
            return detached
        }
        for subscription in waiting { attach(subscription) }
    }

    /// Queues the subscription to be reattached at the next map change or tick.
    private func detach(_ subscription: RoutedSubscription) {
        guard subscription.markDetached() else { return }
        subscription.resetFallback()
        detachedSubscriptions.withLock { $0.append(subscription) }
    }

    /// Attaches the subscription to the current owner. Must be called on the mesh event loop.
    private func attach(_ subscription: RoutedSubscription) {
        guard subscription.beginAttaching() else { return }
        var place: RoutedSubscription.Attachment?
        switch owner(of: subscription.actor) {
        case .unowned: break
        case .here: place = attachLocally(subscription)
        case .node(let node):
            let start = subscription.start
            place = exchange.assumeIsolated { exchange in
                exchange.subscribe(
                    to: subscription.event, of: subscription.actor, start: start, at: node
                ) { [weak self] delivery in
                    guard let ending = delivery.ending else { return subscription.notify(delivery) }
                    self?.handleEnding(subscription, ending)
                }.map { .peer($0) }
            }
        }
        guard let place else { return detach(subscription) }
        if !subscription.recordAttachment(place) { detach(place) }
    }

    private func attachLocally(_ subscription: RoutedSubscription) -> RoutedSubscription.Attachment? {
        let id = try? local.subscribe(
            to: subscription.event, of: subscription.actor, after: subscription.start?.lastPosition
        ) { [weak self, loop] delivery in
            guard let ending = delivery.ending else { return subscription.notify(delivery) }
            // Post to the event loop so that `attach` records the attachment before `handleEnding` reads it.
            loop.post { [weak self] in self?.handleEnding(subscription, ending) }
        }
        return id.map { .host($0) }
    }

    /// Reattaches or fails a subscription that the owner has ended. Must be called on the mesh event loop.
    private func handleEnding(_ subscription: RoutedSubscription, _ error: ActorError) {
        if case .host(let id) = subscription.attachment.withLock({ $0 }) { local.unsubscribe(id) }
        if error.isOwnedElsewhere || error.isMoved || error == .overloaded {
            return detach(subscription)
        }
        if error.isUnknownEvent, subscription.fallBackToName() {
            // Retry without a start position, because an older release rejects positions as an unknown event.
            guard subscription.markDetached() else { return }
            return attach(subscription)
        }
        guard subscriptions.withLock({ $0[subscription.id] }) != nil else { return }
        subscription.deliver(EventDelivery(ending: error, event: subscription.event, of: subscription.actor))
    }
}

extension ActorError {
    fileprivate var isUnknownEvent: Bool { group == "event" && code == "unknown" }
}
