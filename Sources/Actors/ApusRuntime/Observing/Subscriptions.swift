import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import Logging

/// A subscription to one event of one actor.
struct Subscriber {
    let request: ShardRequest
    let event: String
    /// The position of the last delivered event; nil if the actor does not retain this event.
    var cursor: EventCursor?

    var address: ActorAddress { request.request.target }
    /// The position of the last event that the client received from an earlier subscription.
    var resumePosition: String? { request.request.stream?.attach { _ in }.position }

    func end(_ error: ActorError) { request.reply(.failure(error)) }

    /// Delivers an event and advances the cursor. `actorID` is nil if the actor is not in memory.
    fileprivate mutating func send(_ payload: [UInt8], actorID: UInt64?, isPartial: Bool = false) {
        if let actorID, let cursor, cursor.actorID != actorID {
            self.cursor = EventCursor(actorID: actorID, number: 0)
        }
        cursor?.number += 1
        request.yield(.event(Payload(payload), position: cursor?.description, isPartial: isPartial))
    }
}

/// The subscribers to the actors of a partition. Until a subscription has started, it is one of the
/// partition's open requests.
final class Subscriptions {
    /// The size at which a page of retained events ends.
    private static let pageBytes: Int = 1 << 20

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The subscribers by actor and event name. Empty tables are removed.
    private var subscribers: [ActorAddress: [String: OrderedTable<RequestToken, Subscriber>]] = [:]
    /// The entries of `subscribers` by token.
    private var subscribersByToken: [RequestToken: Subscriber] = [:]
    private var noticeTimes: AccessNoticeTimes

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
        noticeTimes = AccessNoticeTimes(knownSince: partition.startedAt)
    }

    /// Sends the retained events, and then every later event (A40). If the retained events exceed a page, the
    /// subscriber must subscribe again for the rest, so that it receives them no faster than it reads.
    func start(_ request: ShardRequest) {
        guard case .subscribe(let event) = request.request.operation else { return }
        let subscriber: Subscriber = Subscriber(request: request, event: event)
        guard event != ClientWire.changesEvent else { return startObserving(subscriber) }
        if event == AccessNotice.event {
            let micros: UInt64 = noticeTimes.quietMicros(of: subscriber.address, at: shard.reading.monotonic)
            let first: AccessNotice = subscriber.resumePosition == nil ? .quiet(micros: micros) : .everyone
            request.yield(.event(first.payload, position: AccessNotice.position))
        }
        let count = shard.kinds[subscriber.address.kind.name]?.retainedEventCounts[subscriber.event] ?? 0
        guard count > 0 else { return add(subscriber) }
        let (actorID, retained) = retainedEvents(subscriber.event, count, of: subscriber.address)
        let known =
            subscriber.resumePosition.flatMap(EventCursor.init).map { $0.actorID == actorID ? $0.number : 0 }
            ?? 0
        let unread = retained.drop { $0.number <= known }
        let page = Array(unread.prefix(pageLength(of: unread)))
        let isPartial: Bool = page.count < unread.count
        let lastNumber: UInt64 = retained.last?.number ?? 0
        // The retained events may be uncommitted. Wait until they are committed and published, so that the
        // subscriber receives each event exactly once (A12).
        let release = Release.callback { [partition] isCommitted in
            guard !request.isFinished else { return }
            guard isCommitted else { return subscriber.end(.moved) }
            var subscriber = subscriber
            for (number, payload) in page {
                subscriber.cursor = EventCursor(actorID: actorID, number: number - 1)
                subscriber.send(
                    payload, actorID: actorID, isPartial: isPartial && number == page.last?.number)
            }
            guard !isPartial else { return }
            subscriber.cursor = EventCursor(actorID: actorID, number: lastNumber)
            partition.subscriptions.add(subscriber)
        }
        shard.whenCommitted(partition, release)
    }

    private func pageLength(of events: ArraySlice<(number: UInt64, payload: [UInt8])>) -> Int {
        guard shard.store.formatVersion.supports(.pagedEvents) else { return events.count }
        var bytes: Int = 0
        for (index, event) in events.enumerated() {
            if bytes >= Self.pageBytes { return index }
            bytes += event.payload.count
        }
        return events.count
    }

    private func startObserving(_ observer: Subscriber) {
        // Confirm ownership first, so that a former owner does not deliver stale initial state.
        shard.store.confirmRead(partition.id) { [partition] isConfirmed in
            partition.shard.executor.post {
                guard !observer.request.isFinished else { return }
                if isConfirmed, !partition.hasEnded {
                    partition.observers.sendInitialState(observer)
                } else {
                    observer.end(.moved)
                }
            }
        }
    }

    func add(_ subscriber: Subscriber) {
        // Keep searches of `openRequests` short. `cancel` and `endAll` handle the request from now on.
        subscriber.request.leaveOpenSet()
        subscribersByToken[subscriber.request.token] = subscriber
        subscribers[subscriber.address, default: [:]][subscriber.event, default: OrderedTable()]
            .append(subscriber, forKey: subscriber.request.token)
    }

    /// Removes a subscriber. Returns false if the token does not belong to a subscription that has started.
    func cancel(_ token: RequestToken) -> Bool {
        guard let subscriber = subscribersByToken.removeValue(forKey: token) else { return false }
        let address = subscriber.address
        let event = subscriber.event
        subscriber.request.abandon()
        subscribers[address]?[event]?.removeValue(forKey: token)
        if subscribers[address]?[event]?.isEmpty == true { removeAll(of: event, from: address) }
        return true
    }

    func observers(of address: ActorAddress) -> [Subscriber] {
        subscribers[address]?[ClientWire.changesEvent]?.values ?? []
    }

    func takeObservers(of address: ActorAddress) -> [Subscriber] {
        let taken: [Subscriber] = observers(of: address)
        for observer in taken { subscribersByToken[observer.request.token] = nil }
        removeAll(of: ClientWire.changesEvent, from: address)
        return taken
    }

    private func removeAll(of event: String, from address: ActorAddress) {
        subscribers[address]?[event] = nil
        if subscribers[address]?.isEmpty == true { subscribers[address] = nil }
        if event == ClientWire.changesEvent { partition.observers.stopTracking(address) }
    }

    func endAll(_ error: ActorError) {
        let all = exchange(&subscribersByToken, with: [:])
        for (_, subscriber) in all.sorted(by: { $0.key.rawValue < $1.key.rawValue }) { subscriber.end(error) }
    }

    func publish(_ events: [(event: String, payload: [UInt8])], of address: ActorAddress) {
        if events.contains(where: { $0.event == AccessNotice.event }) {
            // Read the clock, because the round's reading can be older than the change of permissions.
            noticeTimes.recordNotice(of: address, at: shard.time.clock.reading().monotonic)
        }
        guard subscribers[address] != nil else { return }
        let actorID = partition.actors[address]?.id.rawValue
        for (event, payload) in events {
            // Remove the table from the dictionary while mutating it, to avoid copy-on-write.
            guard var table = subscribers[address]?.removeValue(forKey: event) else { continue }
            table.updateEach { $0.send(payload, actorID: actorID) }
            subscribers[address]?[event] = table
        }
    }

    /// Makes the gateways authorize all subscribers again. Subscriptions outlast their actor, so these may
    /// have been authorized for an earlier actor at the address (A232).
    func reviewAccess(toNewActorAt address: ActorAddress) {
        publish([(AccessNotice.event, AccessNotice.everyone.payload.bytes)], of: address)
    }

    /// Whether a client subscribes to the events or changes at an address.
    func hasClients(at address: ActorAddress) -> Bool {
        subscribers[address]?.keys.contains { $0 != AccessNotice.event } ?? false
    }

    private func retainedEvents(
        _ event: String, _ count: Int, of address: ActorAddress
    ) -> (actorID: UInt64, events: [(number: UInt64, payload: [UInt8])]) {
        if let actor = partition.actors.loadedActor(at: address) {
            guard actor.run.record.status != .destroyed else { return (0, []) }
            return (actor.id.rawValue, actor.parts.events.retainedEvents.last(event, count: count))
        }
        do {
            guard let stored = try shard.store.actor(at: address, in: partition.id) else { return (0, []) }
            let events = try RetainedEvents(DescribedActor.stored(stored, partition).storage, names: [event])
            return (stored.id.rawValue, events.last(event, count: count))
        } catch {
            shard.logger.error("cannot read the retained events of \(address): \(error)")
            return (0, [])
        }
    }
}
