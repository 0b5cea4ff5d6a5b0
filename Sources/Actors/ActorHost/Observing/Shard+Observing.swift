import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Observers of actors: they are told how an actor stands, and from then on what changes, after the commit
/// that caused it (R17).
///
/// What has changed of a history is read from the records themselves, so an event costs as much as has
/// changed, and nothing is done for actors that nobody observes.
extension Shard {
    /// A subscription to `ClientWire.changes` begins.
    func observe(_ subscriber: Subscriber, _ address: ActorAddress, in log: OwnedPartition) {
        let (partition, epoch) = (log.id, log.epoch)
        subscribing.insert(subscriber.id)
        // What is told first is an answer, and may not come from somebody who has lost the partition.
        store.confirmRead(partition) { [self] isConfirmed in
            executor.post { [self] in
                guard subscribing.remove(subscriber.id) != nil else { return }
                guard isConfirmed, let log = partitions[partition], log.epoch == epoch, !log.isOver else {
                    return subscriber.end(of: address, .moved)
                }
                introduce(subscriber, to: address, in: log)
            }
        }
    }

    /// Tells an observer what it lacks. If that is more than one event can hold, it asks for the rest when it
    /// has read that.
    private func introduce(_ observer: Subscriber, to address: ActorAddress, in log: OwnedPartition) {
        do {
            let view = try view(of: address, in: log)
            let history = try view.history()
            let place = observer.after.flatMap(ChangePlace.init)
            let delivery = ChangeReport(view, history: history, after: place).delivery(of: address)
            tell(delivery, to: [observer], in: log)
            guard !delivery.isPartial else {
                if live[address] == nil { keep(history, of: ActorID(rawValue: view.life), in: log) }
                return
            }
            subscribers[address, default: []].append(observer)
            // Those who are there already hear of what they lack.
            if let known = observed[address], known.epoch == log.epoch { return }
            let actor = ObservedActor(epoch: log.epoch, life: view.life)
            actor.learn(history)
            (actor.document, actor.steeredAt) = (view.document, view.steeredAt)
            observed.set(actor, at: address, in: log.id)
        } catch {
            logger.error("cannot observe \(address): \(error)")
            observer.end(of: address, .internalError)
        }
    }

    /// Reading a long history again for each of its parts would keep the shard busy.
    private func keep(_ history: [HistoryEntry], of id: ActorID, in log: OwnedPartition) {
        let ticket = observed.keep(history, of: id, in: log.id, log.epoch)
        Task { [self] in
            try? await Task.sleep(for: .seconds(5))
            executor.post { [self] in observed.forget(ticket) }
        }
    }

    private func tell(_ delivery: EventDelivery, to observers: [Subscriber], in log: OwnedPartition) {
        whenCommitted(
            log,
            .told { isCommitted in
                for observer in observers {
                    if isCommitted {
                        observer.deliver(delivery)
                    } else if delivery.isPartial {
                        // The others hear of it with everybody who has a subscription.
                        observer.end(of: delivery.actor, .moved)
                    }
                }
            })
    }

    // MARK: Changes

    /// Something of an actor may have changed, besides its records.
    func noteChange(of address: ActorAddress) {
        guard !observed.isEmpty, let actor = observed[address] else { return }
        switch actor.phase {
        case .calm:
            actor.phase = .due
            scheduleLook(at: address, actor.epoch)
        case .due: break
        case .resting: actor.phase = .resting(hasChanged: true)
        }
    }

    /// Notes what a record changes, if its actor is observed.
    func noteChanges(in record: SealedRecord) {
        guard !observed.isEmpty, let id = TurnBody.actor(ofRecord: record.bytes) else { return }
        observed.noteRecord(of: id, in: record.partition)
        guard let address = observed.address(of: id, in: record.partition), let actor = observed[address]
        else { return }
        actor.position = record.position
        do {
            let body = Array(record.bytes[JournalRecord.headerBytes...])
            for operation in try TurnBody.decode(body).operations { try note(operation, of: actor, address) }
        } catch { actor.isLost = true }
        noteChange(of: address)
    }

    private func note(
        _ operation: TurnOperation, of actor: ObservedActor, _ address: ActorAddress
    ) throws(WireError) {
        switch operation {
        case .put(.history, _, let value):
            actor.note(try HistoryEntry.decode(value)) { live[address]?.run.history.entries(under: $0) ?? [] }
        case .delete(.history, let id): actor.forget(try TurnOperation.itemNumber(id))
        case .deleteRange(.history, _, _), .destroy: actor.isLost = true
        default: break
        }
    }

    /// Looks when the change is committed, and the run has gone on to what it does next.
    private func scheduleLook(at address: ActorAddress, _ epoch: Epoch) {
        whenCommitted(ring.partition(of: address)) { [self] in
            executor.post { [self] in look(at: address, epoch) }
        }
    }

    private func look(at address: ActorAddress, _ epoch: Epoch) {
        guard let actor = observed[address], actor.epoch == epoch,
            let log = partitions[ring.partition(of: address)], log.epoch == epoch, !log.isOver
        else { return }
        guard live[address] != nil || store.appliedPosition(of: log.id) >= actor.position else {
            // The tables will tell it in a moment.
            appliedWanted.insert(log.id)
            actor.phase = .resting(hasChanged: true)
            return rest(address, epoch, for: .milliseconds(10))
        }
        do {
            // Until this has returned the phase stays `due`: what the view records belongs to it.
            let isTold = try tellChanges(of: actor, at: address, in: log)
            observed[address]?.phase = isTold ? .resting(hasChanged: false) : .calm
            if isTold { rest(address, epoch, for: settings.observingPause) }
        } catch {
            logger.error("stopped observing \(address): \(error)")
            for observer in takeObservers(of: address) { observer.end(of: address, .internalError) }
        }
    }

    /// - Returns: whether there was anything to tell.
    private func tellChanges(
        of actor: ObservedActor, at address: ActorAddress, in log: OwnedPartition
    ) throws -> Bool {
        let view = try view(of: address, in: log)
        var (actor, report) = (actor, ChangeReport?.none)
        if view.life != actor.life || view.steeredAt != actor.steeredAt || actor.isLost {
            let history = try view.history()
            report = ChangeReport(view, history: history, after: nil)
            actor = ObservedActor(epoch: actor.epoch, life: view.life)
            actor.learn(history)
            observed.set(actor, at: address, in: log.id)
        } else if view.document != actor.document || actor.hasChanged {
            report = ChangeReport(
                view, actor.takeChanges(), cancelled: actor.cancelled, retained: actor.retained,
                newest: actor.newest)
            report?.forgetHidden()
        }
        (actor.document, actor.steeredAt) = (view.document, view.steeredAt)
        guard let delivery = report?.delivery(of: address) else { return false }
        // Whoever is not told all of it asks for the rest.
        tell(delivery, to: delivery.isPartial ? takeObservers(of: address) : observers(of: address), in: log)
        return true
    }

    private func observers(of address: ActorAddress) -> [Subscriber] {
        (subscribers[address] ?? []).filter { $0.event == ClientWire.changes }
    }

    private func takeObservers(of address: ActorAddress) -> [Subscriber] {
        defer {
            subscribers[address]?.removeAll { $0.event == ClientWire.changes }
            if subscribers[address]?.isEmpty ?? false { subscribers[address] = nil }
            forgetUnobserved(address)
        }
        return observers(of: address)
    }

    func forgetUnobserved(_ address: ActorAddress) {
        guard observed[address] != nil, observers(of: address).isEmpty else { return }
        observed.set(nil, at: address, in: ring.partition(of: address))
    }

    /// Lets changes gather.
    private func rest(_ address: ActorAddress, _ epoch: Epoch, for pause: Duration) {
        guard pause > .zero else { return endRest(address, epoch) }
        Task { [self] in
            try? await Task.sleep(for: pause)
            executor.post { [self] in endRest(address, epoch) }
        }
    }

    private func endRest(_ address: ActorAddress, _ epoch: Epoch) {
        guard let actor = observed[address], actor.epoch == epoch,
            case .resting(let hasChanged) = actor.phase
        else { return }
        actor.phase = .calm
        if hasChanged { noteChange(of: address) }
    }

    // MARK: Views

    private func view(of address: ActorAddress, in log: OwnedPartition) throws -> ActorView {
        var view = ActorView(now: log.now(reading).rawValue)
        if let actor = live[address] {
            // In the middle of its creation it is not there yet.
            guard actor.run.record.status != .destroyed, actor.id != .partition else { return view }
            actor.recordRiders()
            (view.life, view.hasRiders) = (actor.id.rawValue, !actor.commit.isEmpty)
            view.steeredAt = actor.run.record.steering.last?.time ?? 0
            view.document = ActorDescription.of(actor).bytes
            view.runLife = actor.run.record.life
            view.run = LiveActor.runName(store.identity, address, actor.id, actor.run.record.life)
            view.history = { [self] in
                // An actor whose run has ended wakes without its history, and any other one reads it last.
                guard actor.run.history.entryCount == 0 else { return actor.recordedHistory }
                return try history(of: actor.id, actor.run.record.life, in: log)
            }
            return view
        }
        guard let stored = try store.actor(at: address, in: log.id), !stored.isTombstone else { return view }
        view.life = stored.id.rawValue
        let run = try stored.runRecord()
        view.steeredAt = run?.steering.last?.time ?? 0
        let life = run?.life ?? RunLife()
        view.runLife = life
        view.document = try description(of: stored, in: log.id).bytes
        view.run = LiveActor.runName(store.identity, address, stored.id, life)
        view.history = { [self] in try history(of: stored.id, life, in: log) }
        return view
    }

    private func history(
        of actor: ActorID, _ life: RunLife, in log: OwnedPartition
    ) throws -> [HistoryEntry] {
        if let known = observed.history(of: actor, in: log.id, log.epoch) { return known }
        return try store.history(of: actor, in: log.id, life)
    }
}

extension LiveActor {
    /// Records what would ride with the next record, which may be long in coming, so that it can be told.
    fileprivate func recordRiders() {
        if phase == .awake, turn == nil, !isParked, !commit.isEmpty { record([]) {} }
    }

    /// The history without what still rides.
    fileprivate var recordedHistory: [HistoryEntry] {
        let riders = Set(
            commit.operations.compactMap { operation in
                if case .put(.history, let id, _) = operation { id } else { nil }
            })
        guard !riders.isEmpty else { return run.history.entries }
        return run.history.entries.filter { !riders.contains(TurnOperation.itemID($0.sequence)) }
    }
}
