import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Notifies the observers of a partition's actors. An observer receives the actor's current state, and then
/// each change after it is committed (R17).
///
/// History changes are read from log records, so the cost of a notification is proportional to the change,
/// and unobserved actors add no cost.
final class Observers {
    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var observedActors: [ActorAddress: ObservedActor] = [:]
    private var addresses: [ActorID: ActorAddress] = [:]
    /// A history that an observer fetches page by page, cached until its actor's next record.
    private var cachedHistory: (id: ActorID, history: HistoryChanges)?
    private var cacheVersion = 0

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    /// Sends a new observer the actor's state and history. If they do not fit in one event, the observer
    /// receives the first page and must resubscribe for the rest.
    func sendInitialState(_ observer: Subscriber) {
        let address = observer.address
        do {
            let view = try view(of: address)
            let history = try view.history()
            let place = observer.resumePosition.flatMap(ChangeCursor.init)
            let delivery = try ChangeReport(view, history: history, after: place).delivery(of: address)
            send(delivery, to: [observer])
            guard !delivery.isPartial else {
                if !view.hasPendingOperations { cache(history, of: ActorID(rawValue: view.actorID)) }
                return
            }
            partition.subscriptions.add(observer)
            // Do not reset existing tracking, which would drop changes pending for other observers.
            if observedActors[address] == nil { track(view, history, at: address) }
        } catch {
            shard.logger.error("cannot observe \(address): \(error)")
            observer.end(.internalError)
        }
    }

    func stopTracking(_ address: ActorAddress) {
        if let old = observedActors.removeValue(forKey: address) {
            addresses[ActorID(rawValue: old.actorID)] = nil
        }
    }

    private func track(_ view: ActorView, _ history: HistoryChanges, at address: ActorAddress) {
        stopTracking(address)
        let actor = ObservedActor(actorID: view.actorID)
        actor.reset(history)
        actor.document = view.document
        actor.lastCommandTime = view.lastCommandTime
        actor.rollbackPhase = view.rollbackPhase
        observedActors[address] = actor
        if view.actorID > 0 { addresses[ActorID(rawValue: view.actorID)] = address }
    }

    /// Caches an actor's history for five seconds, so that it is not read again for each page that an
    /// observer requests.
    private func cache(_ history: HistoryChanges, of id: ActorID) {
        cachedHistory = (id, history)
        cacheVersion += 1
        runAfter(.seconds(5)) { [cacheVersion] in
            if $0.cacheVersion == cacheVersion { $0.cachedHistory = nil }
        }
    }

    private func runAfter(_ delay: Duration, _ body: @escaping @Sendable (Observers) -> Void) {
        guard delay > .zero else { return body(self) }
        Task { [partition] in
            try? await Task.sleep(for: delay)
            partition.shard.executor.post { body(partition.observers) }
        }
    }

    private func send(_ delivery: EventDelivery, to observers: [Subscriber]) {
        let part: ReplyPart = .event(
            delivery.payload, position: delivery.position, isPartial: delivery.isPartial)
        let release = Release.callback { isCommitted in
            for observer in observers {
                // If the epoch ended before the commit, `Subscriptions` notifies the registered observers.
                // Observers that are still paging through the history are not registered, so notify them
                // here.
                if isCommitted {
                    observer.request.yield(part)
                } else if delivery.isPartial {
                    observer.end(.moved)
                }
            }
        }
        shard.whenCommitted(partition, release)
    }

    // MARK: Changes

    /// Schedules a check for changes if the actor is observed. Also used for changes that write no record.
    func markChanged(of address: ActorAddress) {
        guard !observedActors.isEmpty, let actor = observedActors[address] else { return }
        switch actor.phase {
        case .idle:
            actor.phase = .due
            // Check in a separate job, so that the run has already moved on to its next operation.
            shard.whenCommitted(
                partition,
                .call { [partition] in partition.shard.post { partition.observers.checkForChanges(address) } }
            )
        case .due: break
        case .throttled: actor.phase = .throttled(hasChanged: true)
        }
    }

    /// Collects the changes of a record, if its actor is observed.
    func collectChanges(in record: SealedRecord) {
        guard !observedActors.isEmpty || cachedHistory != nil, let id = TurnBody.actor(ofRecord: record.bytes)
        else {
            return
        }
        if cachedHistory?.id == id { cachedHistory = nil }
        guard let address = addresses[id], let actor = observedActors[address] else { return }
        actor.position = record.position
        do {
            for operation in try TurnBody.decode(Array(record.bytes[JournalRecord.headerBytes...])).operations
            {
                switch operation {
                case .put(.history, _, let value):
                    actor.track(try HistoryEntry.decode(value)) {
                        partition.actors[address]?.run.history.entries(under: $0) ?? []
                    }
                case .delete(.history, let id): actor.removeEntry(try TurnOperation.itemNumber(id))
                case .deleteRange(.history, _, _), .destroy: actor.needsReload = true
                default: break
                }
            }
        } catch { actor.needsReload = true }
        markChanged(of: address)
    }

    private func checkForChanges(_ address: ActorAddress) {
        guard let actor = observedActors[address], !partition.hasEnded else { return }
        guard
            partition.actors[address] != nil
                || shard.store.appliedPosition(of: partition.id) >= actor.position
        else {
            partition.requestApply()
            actor.phase = .throttled(hasChanged: true)
            return throttle(address, for: .milliseconds(10))
        }
        do {
            // Change the phase only after sending, because `sendChanges` can itself append a record.
            let isSent = try sendChanges(of: actor, at: address)
            observedActors[address]?.phase = isSent ? .throttled(hasChanged: false) : .idle
            if isSent { throttle(address, for: shard.settings.observerThrottleInterval) }
        } catch {
            shard.logger.error("stopped observing \(address): \(error)")
            for observer in partition.subscriptions.takeObservers(of: address) {
                observer.end(.internalError)
            }
        }
    }

    /// Sends the actor's pending changes to its observers. Returns false if there were none.
    private func sendChanges(of actor: ObservedActor, at address: ActorAddress) throws -> Bool {
        let view = try view(of: address)
        let report: ChangeReport
        let hasSameHistory: Bool =
            view.actorID == actor.actorID && view.lastCommandTime == actor.lastCommandTime
            && view.rollbackPhase == actor.rollbackPhase
        if !hasSameHistory || actor.needsReload {
            let history = try view.history()
            report = ChangeReport(view, history: history, after: nil)
            track(view, history, at: address)
        } else {
            guard view.document != actor.document || actor.hasChanged else { return false }
            report = ChangeReport(view, changes: actor.takeChanges())
            actor.document = view.document
        }
        let delivery = try report.delivery(of: address)
        let list = partition.subscriptions
        // If the changes do not fit in one event, unregister the observers. They resubscribe to fetch the
        // rest.
        send(delivery, to: delivery.isPartial ? list.takeObservers(of: address) : list.observers(of: address))
        return true
    }

    /// Waits for `delay`, and then reports any changes that accumulated in the meantime.
    private func throttle(_ address: ActorAddress, for delay: Duration) {
        runAfter(delay) {
            guard let actor = $0.observedActors[address], case .throttled(let hasChanged) = actor.phase else {
                return
            }
            actor.phase = .idle
            if hasChanged { $0.markChanged(of: address) }
        }
    }

    // MARK: Views

    private func view(of address: ActorAddress) throws -> ActorView {
        var view = ActorView(now: partition.now(shard.reading).rawValue)
        let actor = partition.actors.loadedActor(at: address)
        if let actor {
            guard actor.run.record.status != .destroyed else { return view }
            // Record pending operations now. They cannot be reported until they are recorded.
            if actor.lifecycle.isActive, actor.turnSite == nil, !actor.isParked, !actor.commit.isEmpty {
                actor.record([]) {}
            }
            view.actorID = actor.id.rawValue
            view.hasPendingOperations = !actor.commit.isEmpty
            view.run = actor.run.record
            view.owedRollbacks = actor.run.ledger.items
            view.document = Payload(encoding: ActorDocument(withProblemsOf: actor)).bytes
        } else {
            guard let stored = try shard.store.actor(at: address, in: partition.id), !stored.isTombstone
            else {
                return view
            }
            view.run = try stored.runRecord()
            view.actorID = stored.id.rawValue
            let described: DescribedActor = .stored(stored, partition)
            view.owedRollbacks = try described.owedItems()
            view.document = Payload(encoding: try described.description()).bytes
        }
        let id = ActorID(rawValue: view.actorID)
        let lineage = view.lineage
        view.runName = LiveActor.runName(shard.store.identity, address, id, lineage)
        view.history = { [self] in
            if let cachedHistory, cachedHistory.id == id { return cachedHistory.history }
            // The history is not in memory if the run has ended.
            if let actor, actor.run.history.entryCount > 0, !actor.parts.exceedsMemory {
                return HistoryChanges(history: Self.recordedHistory(of: actor))
            }
            let storage = StoredItems(store: shard.store, actor: id, partition: partition.id)
            return HistoryChanges(try StoredHistory(in: storage, lineage))
        }
        return view
    }

    /// Returns the in-memory history, excluding entries that have not been written to a record yet.
    private static func recordedHistory(of actor: LiveActor) -> [HistoryEntry] {
        let pending = Set(
            actor.commit.operations.compactMap { operation -> [UInt8]? in
                guard case .put(.history, let id, _) = operation else { return nil }
                return id
            })
        guard !pending.isEmpty else { return actor.run.history.entries }
        return actor.run.history.entries.filter { !pending.contains(TurnOperation.itemID($0.sequence)) }
    }
}
