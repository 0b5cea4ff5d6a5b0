import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore

extension Shard {
    struct Subscriber {
        var id: SubscriptionID
        var event: String
        /// The position of the last event that it has from an earlier subscription.
        var after: String?
        /// The last event that it was told; nil if the actor does not keep them.
        var place: EventPlace?
        var deliver: @Sendable (EventDelivery) -> Void

        /// Says that no more events come from here.
        func end(of address: ActorAddress, _ error: ActorError) {
            deliver(EventDelivery(ending: error, event: event, of: address))
        }

        /// - Parameter life: of the actor, if it is in memory.
        fileprivate mutating func tell(_ payload: [UInt8], of address: ActorAddress, life: UInt64?) {
            if let life, let place, place.life != life { self.place = EventPlace(life: life, number: 0) }
            place?.number += 1
            deliver(
                EventDelivery(
                    actor: address, event: event, payload: Payload(payload), position: place?.description))
        }
    }

    /// Tells a subscriber what the actor has retained of the event, then every later one (A40).
    func subscribe(
        _ subscriber: Subscriber, to address: ActorAddress, in partition: PartitionID, isArrival: Bool = false
    ) {
        guard let log = partitions[partition] else { return subscriber.end(of: address, .notOwner) }
        guard log.isServing, isArrival || !log.isAdmitting else {
            return wait(.subscriber(subscriber, address), for: log)
        }
        if subscriber.event == ClientWire.changes { return observe(subscriber, address, in: log) }
        let count = kinds[address.kind.name]?.retainedEvents[subscriber.event] ?? 0
        guard count > 0 else {
            subscribers[address, default: []].append(subscriber)
            return
        }
        let (life, retained) = retained(subscriber.event, count, of: address, in: partition)
        let known = subscriber.after.flatMap(EventPlace.init).map { $0.life == life ? $0.number : 0 } ?? 0
        // What is retained already may not be committed yet. Behind the gate it is, and its own publication
        // is past, so nothing is told twice or left out (A12).
        subscribing.insert(subscriber.id)
        let release = Release.told { [self] isCommitted in
            guard subscribing.remove(subscriber.id) != nil else { return }
            guard isCommitted else { return subscriber.end(of: address, .moved) }
            var subscriber = subscriber
            for (number, payload) in retained where number > known {
                subscriber.place = EventPlace(life: life, number: number - 1)
                subscriber.tell(payload, of: address, life: life)
            }
            subscriber.place = EventPlace(life: life, number: retained.last?.number ?? 0)
            subscribers[address, default: []].append(subscriber)
        }
        whenCommitted(log, release)
    }

    func unsubscribe(_ id: SubscriptionID, from address: ActorAddress) {
        subscribing.remove(id)
        partitions[ring.partition(of: address)]?.arrivals.removeAll { arrival in
            if case .subscriber(let subscriber, _) = arrival { subscriber.id == id } else { false }
        }
        subscribers[address]?.removeAll { $0.id == id }
        if subscribers[address]?.isEmpty ?? false { subscribers[address] = nil }
        forgetUnobserved(address)
    }

    private func retained(
        _ event: String, _ count: Int, of address: ActorAddress, in partition: PartitionID
    ) -> (life: UInt64, events: [(number: UInt64, payload: [UInt8])]) {
        if let actor = live[address] {
            guard actor.run.record.status != .destroyed else { return (0, []) }
            return (actor.id.rawValue, actor.retainedEvents.last(event, count: count))
        }
        do {
            guard let stored = try store.actor(at: address, in: partition) else { return (0, []) }
            var events = RetainedEvents()
            for item in try store.items(of: stored.id, in: partition, space: .event) {
                try events.restore(id: item.id, value: item.body)
            }
            return (stored.id.rawValue, events.last(event, count: count))
        } catch {
            logger.error("cannot read the retained events of \(address): \(error)")
            return (0, [])
        }
    }

    func publish(_ events: [(event: String, payload: [UInt8])], of address: ActorAddress) {
        guard var told = subscribers[address] else { return }
        let life = live[address]?.id.rawValue
        for (event, payload) in events {
            for index in told.indices where told[index].event == event {
                told[index].tell(payload, of: address, life: life)
            }
        }
        subscribers[address] = told
    }
}
