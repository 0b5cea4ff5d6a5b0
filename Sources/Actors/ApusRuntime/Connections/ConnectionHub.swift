import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Serves the clients that are connected to the actors of one partition.
///
/// The hub has a `ConnectionGroup` for each actor with open connections, whether or not that actor is in
/// memory. Resuming, signals, presence and grace periods therefore wake no actor. The partition stores a
/// marker for each of these actors, from which a new owner starts the grace periods of their connections.
final class ConnectionHub {
    private unowned let partition: OwnedPartition
    private var groups: [ActorAddress: ConnectionGroup] = [:]
    /// The actors that have a connection marker but are not yet loaded into `groups`. Nil until the markers
    /// are read.
    private var unloadedActors: Set<ActorID>?
    private var timers = TimerCore<ActorAddress>()
    private var loadTime: UInt64 = 0
    private var timerDeadline: UInt64?

    init(_ partition: OwnedPartition) { self.partition = partition }

    private var shard: Shard { partition.shard }
    var connectionCount: Int { groups.values.reduce(0) { $0 + $1.table.openRecords.count } }

    static func marker(of actor: ActorID, _ isSet: Bool) -> TurnOperation {
        let id = TurnOperation.itemID(actor.rawValue)
        return .ofPartition(isSet ? .put(.connectedActor, id: id, [1]) : .delete(.connectedActor, id: id))
    }

    // MARK: Requests

    /// Handles a connection request without the actor, if it needs no turn.
    /// - Returns: `false` if the caller must pass the request on to the actor.
    func serve(_ use: ConnectionRequest, _ request: ShardRequest) throws -> Bool {
        let address = request.request.target
        let rules = try shard.kind(address).connectionRules
        if use.command == .list {
            let page = try ConnectionPage(use.document)
            let group = try group(at: address)
            let document = page.document(of: group?.table ?? ConnectionTable()) {
                group?.isOnline($0) ?? false
            }
            shard.replyToRead(request, with: .success(.document(document)), at: .zero)
            return true
        }
        guard rules != nil else { throw ActorError.connectionsUnsupported(kind: address.kind.name) }
        guard use.command != .expire else { return false }
        let call = try ConnectionCall(use, request, version: shard.store.formatVersion)
        let group = try group(at: address)
        let isOpen = group?.table[call.key] != nil
        let resumable: ConnectionRecord? = group.flatMap { call.resumableRecord(in: $0.table) }
        switch use.command {
        case .signal:
            guard let group else { throw DisconnectReason.timedOut.error }
            try group.relay(call)
        case .connect where resumable != nil:
            // Only the actor can add the digest to a connection from an older format version.
            guard resumable?.claimsDigest == call.claimsDigest else { return false }
            resume(call)
            return true
        case .connect where call.position == nil: return false
        case .connect:
            guard let actor = partition.actors.loadedActor(at: address) else {
                throw try storedReason(for: call).error
            }
            let table = actor.run.record.status == .destroyed ? nil : actor.parts.connections?.table
            let reason = table?.closureReason(for: call.key) ?? .actorDestroyed
            shard.replyToRead(request, with: .failure(reason.error))
            return true
        default: if isOpen || partition.actors[address] != nil { return false }
        }
        request.reply(.success(.output(.null)))
        return true
    }

    private func resume(_ call: ConnectionCall) {
        // Confirm that this node still owns the partition. A former owner would not recognize a resume
        // position from the new owner, and would wrongly report missed events.
        shard.store.confirmRead(partition.id) { [partition] isOwner in
            partition.shard.executor.post {
                isOwner ? partition.connections.attach(call) : call.request.reply(.failure(.moved))
            }
        }
    }

    /// Starts streaming to the client of a `connect` request. The connection must already be committed.
    func attach(_ call: ConnectionCall) {
        guard !call.request.isFinished else { return }
        guard let group = groups[call.request.request.target] else {
            return call.request.reply(.failure(DisconnectReason.timedOut.error))
        }
        group.attach(call)
    }

    /// Returns the next batch of the actor's connections whose grace periods have ended.
    func expiredIDs(at address: ActorAddress) -> [ConnectionID] { groups[address]?.expiredIDs ?? [] }

    // MARK: Changes

    /// Starts tracking an actor's stored connections, unless they are already tracked.
    func add(_ table: ConnectionTable, of address: ActorAddress, _ id: ActorID) {
        if !table.openRecords.isEmpty { _ = group(of: address, id, startingWith: table) }
    }

    func didCommit(_ changes: [ConnectionChange], of address: ActorAddress, _ id: ActorID) {
        guard let group = group(of: address, id, startingWith: ConnectionTable()) else { return }
        group.apply(changes)
        if group.table.openRecords.isEmpty { remove(group, .moved) }
    }

    /// Closes the connections of an actor whose destruction is committed.
    func didDestroy(_ address: ActorAddress, _ id: ActorID) {
        if let group = groups[address], group.actor == id {
            remove(group, DisconnectReason.actorDestroyed.error)
        }
        // Delete the stored marker that indicates that this actor has connections. If a crash loses the
        // deletion, the partition's next owner repeats it.
        shard.post { [partition] in
            if partition.isServing { partition.record([Self.marker(of: id, false)]) }
        }
    }

    /// Ends all replies at the end of the epoch. The clients resume at the next owner.
    func epochEnded() { for group in groups.values { remove(group, .moved) } }

    private func remove(_ group: ConnectionGroup, _ error: ActorError) {
        groups[group.address] = nil
        timers.cancel(group.address)
        group.close(with: error)
    }

    private func group(
        of address: ActorAddress, _ id: ActorID, startingWith table: ConnectionTable
    )
        -> ConnectionGroup?
    {
        if let group = groups[address] {
            if group.actor == id { return group }
            remove(group, DisconnectReason.actorDestroyed.error)
        }
        guard !partition.hasEnded, let rules = shard.kinds[address.kind.name]?.connectionRules else {
            return nil
        }
        let group = ConnectionGroup(table, of: address, id, rules, in: partition)
        groups[address] = group
        group.scheduleTimer()
        return group
    }

    // MARK: Loading

    private func group(at address: ActorAddress) throws -> ConnectionGroup? {
        if groups[address] == nil, partition.actors.loadedActor(at: address) == nil,
            let stored = try shard.store.actor(at: address, in: partition.id)
        {
            add(try table(of: stored), of: address, stored.id)
        }
        return groups[address]
    }

    private func table(of actor: StoredActor) throws -> ConnectionTable {
        try ConnectionTable(StoredItems(store: shard.store, actor: actor.id, partition: partition.id))
    }

    private func storedReason(for call: ConnectionCall) throws -> DisconnectReason {
        let address = call.request.request.target
        if let group = groups[address] { return group.table.closureReason(for: call.key) }
        guard let stored = try shard.store.actor(at: address, in: partition.id), !stored.isTombstone else {
            return .actorDestroyed
        }
        return try table(of: stored).closureReason(for: call.key)
    }

    /// Restarts the timer when the partition starts or resumes serving. Timers that become due while it is
    /// not serving are dropped.
    func start() {
        timerDeadline = nil
        timerFired()
    }

    /// Loads the stored connections of up to 64 actors in `unloadedActors`. Skips actors in memory, whose
    /// connections are already registered.
    private func loadMarkedActors() throws {
        if unloadedActors == nil {
            let markers = try shard.store.items(of: .partition, in: partition.id, space: .connectedActor)
            unloadedActors = Set(try markers.map { ActorID(rawValue: try TurnOperation.itemNumber($0.id)) })
        }
        for id in Array((unloadedActors ?? []).prefix(64)) {
            do {
                try load(id)
            } catch  where (error as? StoreError)?.isTransient != true {
                shard.logger.error("cannot read the connections of actor \(id.rawValue): \(error)")
            }
            unloadedActors?.remove(id)
        }
    }

    private func load(_ id: ActorID) throws {
        guard partition.actors[id] == nil else { return }
        guard let stored = try shard.store.actor(id, in: partition.id), !stored.isTombstone else {
            return partition.record([Self.marker(of: id, false)])
        }
        if groups[stored.address] == nil { add(try table(of: stored), of: stored.address, id) }
    }

    // MARK: Timer

    func schedule(_ address: ActorAddress, at time: Timestamp?) {
        if let time {
            timers.schedule(address, at: time.rawValue)
        } else {
            timers.cancel(address)
        }
        armTimer()
    }

    private func armTimer() {
        let next = [timers.nextDeadline(), unloadedActors?.isEmpty == true ? nil : loadTime].compactMap { $0 }
            .min()
        guard let next, timerDeadline.map({ next < $0 }) ?? true else { return }
        timerDeadline = next
        partition.timers.schedule(ComponentTimer.connections.id, at: next)
        if next <= shard.reading.wall.rawValue { shard.checkTimersSoon() }
    }

    func timerFired() {
        let now = shard.reading.wall
        timerDeadline = nil
        guard !shard.isStopping else { return }
        if unloadedActors?.isEmpty != true, loadTime <= now.rawValue {
            do {
                try loadMarkedActors()
            } catch {
                loadTime = (now + .seconds(1)).rawValue
                partition.logReadFailure(error, tryingTo: "read the connections of")
            }
        }
        while let address = timers.popDue(now.rawValue) { groups[address]?.timerFired() }
        armTimer()
    }
}
