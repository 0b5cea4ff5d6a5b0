import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import Synchronization

/// The interface of the actor that `ConnectionPart` uses.
protocol ConnectionHost: TurnHost {
    var isParked: Bool { get }
    var connectionHub: ConnectionHub { get }
}

extension LiveActor: ConnectionHost {
    var connectionHub: ConnectionHub { partition.connections }
}

/// Stores the connections of one actor, and runs `onConnect` and `onDisconnect`.
///
/// A connection ends in two records. The first marks it as ended, and needs no user code. The second deletes
/// it together with the effects of `onDisconnect`, which therefore commits exactly once, even if the node
/// crashes or the actor is parked in between. Clients are served by the partition's `ConnectionHub`.
///
/// `@unchecked Sendable`: other threads read only `table`, which a lock protects.
final class ConnectionPart: ActorPart, ConnectionSource, @unchecked Sendable {
    /// The maximum number of connections closed per job, so that a mass disconnect cannot stall the shard.
    static let batchSize = 256

    let rules: ConnectionRules
    private let lockedTable = Mutex(ConnectionTable())
    /// When the next `onDisconnect` is due.
    private(set) var wakeTime: Timestamp?
    /// Whether the timer is off, because the hooks are already queued or cannot run in this activation.
    private var isTimerSuspended = false
    private var wasUsed = false

    init(_ rules: ConnectionRules) { self.rules = rules }

    var table: ConnectionTable { lockedTable.withLock { $0 } }
    var deadline: Timestamp? { isTimerSuspended ? nil : wakeTime }

    func restore(_ host: any PartHost) throws {
        let table = try ConnectionTable(host.storage)
        lockedTable.withLock { $0 = table }
        wasUsed = table.hasRecords
        if !table.endedRecords.isEmpty { wakeTime = host.now }
        (host as? any ConnectionHost)?.connectionHub.add(table, of: host.address, host.id)
    }

    // MARK: Turns

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.destroysActor ? 0 : effects.connections.reduce(128) { $0 + $1.byteCount }
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        store(effects.connections, in: &turn, host)
    }

    private func store(_ changes: [ConnectionChange], in turn: inout RecordableTurn, _ host: any PartHost) {
        guard !changes.isEmpty else { return }
        let (hadRecords, trim, hasRecords, hasEnded) = lockedTable.withLock { table in
            let hadRecords = table.hasRecords
            for change in changes { table.apply(change) }
            let trim = table.trimChange(keeping: rules.options.replayEventsMax)
            if let trim { table.apply(trim) }
            return (hadRecords, trim, table.hasRecords, !table.endedRecords.isEmpty)
        }
        let all = changes + (trim.map { [$0] } ?? [])
        turn.connections += all
        turn.operations += all.compactMap(\.operation)
        if hasRecords != hadRecords { turn.operations.append(ConnectionHub.marker(of: host.id, hasRecords)) }
        wasUsed = true
        wakeTime = hasEnded ? wakeTime ?? host.now : nil
    }

    // MARK: Requests

    /// Handles a request that changes the stored connections: a new connection, a disconnect or an expiry.
    func perform(_ use: ConnectionRequest, _ request: ShardRequest, _ host: any ConnectionHost) {
        do {
            if use.command == .expire {
                end(host.connectionHub.expiredIDs(at: host.address), .timedOut, host)
            } else {
                let call = try ConnectionCall(use, request, version: host.admission.version)
                if use.command == .connect { return try connect(call, host) }
                if table[call.key] != nil { end([call.key.id], .left, host) }
            }
            host.whenCommitted { request.reply(.success(.output(.null))) }
        } catch { host.replyToRead(request, with: .failure(host.turns.publicError(error, of: "onConnect"))) }
    }

    func usableSession(of caller: RequestContext) -> ConnectionID? {
        guard let session = caller.connection, let record = table.openRecords[session] else { return nil }
        return record.isUsable(with: caller.claims) ? session : nil
    }

    private func connect(_ call: ConnectionCall, _ host: any ConnectionHost) throws {
        let attach = { host.connectionHub.attach(call) }
        if var resumed = call.resumableRecord(in: table) {
            guard resumed.claimsDigest != call.claimsDigest else { return host.whenCommitted(attach) }
            resumed.claimsDigest = call.claimsDigest
            var draft = ConnectionDraft(table)
            try draft.update(resumed)
            var turn = RecordableTurn()
            store(draft.changes, in: &turn, host)
            host.record(turn, also: []) { attach() }
            return
        }
        if let earlier = table.openRecords[call.key.id], earlier.key != call.key {
            guard earlier.key.number < call.key.number else { throw DisconnectReason.replaced.error }
        }
        guard call.position == nil else { throw table.closureReason(for: call.key).error }
        if table.openRecords[call.key.id] != nil {
            end([call.key.id], .replaced, host)
        } else if table.endedRecords.contains(where: { $0.id == call.key.id }) {
            // The wake for this request can have ended the session's previous connection.
            runHooks(host)
        }
        // Check that the actor is still active, because `onDisconnect` may have destroyed it.
        guard host.isActive, let hooks = host.instance as? any ConnectionHooks else { throw ActorError.moved }
        guard table.openRecords.count < rules.options.connectionsMax else {
            throw ActorError.tooManyConnections(limit: rules.options.connectionsMax)
        }
        let caller = call.request.request.context
        let user = caller?.subject ?? caller?.name ?? call.key.id.description
        let now = host.now
        var record = ConnectionRecord(call.key, user: user, since: now)
        record.claimsDigest = call.claimsDigest
        let (_, turn) = try host.turns.perform(.hook("onConnect")) {
            (
                (),
                try hooks.connect(
                    record, parameters: call.input.parameters.bytes, now: now, caller: caller)
            )
        }
        host.record(turn, also: []) {
            turn.destroysActor
                ? call.request.reply(.failure(DisconnectReason.actorDestroyed.error)) : attach()
        }
    }

    // MARK: Ending

    /// Ends the connections whose state the deployed code cannot decode. Call it before the first turn, which
    /// would read such a state as `init()`. The timer runs their `onDisconnect`.
    ///
    /// The reason is `timedOut`, because released clients connect again only after that reason.
    func endUndecodableConnections(_ host: any ConnectionHost) {
        let records: [ConnectionRecord] = table.openRecords.values.filter { !$0.state.isEmpty }
            .sorted { $0.ordinal < $1.ordinal }
        for start in stride(from: 0, to: records.count, by: Self.batchSize) {
            let ids: [ConnectionID] = host.runUserCode(.value) {
                records[start...].prefix(Self.batchSize).filter { !rules.canDecodeState($0.state) }.map(\.id)
            }
            guard host.isActive else { return }
            if !ids.isEmpty { markEnded(ids, .timedOut, host) }
        }
    }

    private func end(_ ids: [ConnectionID], _ reason: DisconnectReason, _ host: any ConnectionHost) {
        markEnded(ids, reason, host)
        runHooks(host)
    }

    private func markEnded(_ ids: [ConnectionID], _ reason: DisconnectReason, _ host: any ConnectionHost) {
        // Use a nested function to release the draft before `table` is mutated, which avoids copy-on-write.
        func changes() -> [ConnectionChange] {
            var draft = ConnectionDraft(table)
            for id in ids { draft.end(id, reason) }
            return draft.changes
        }
        var turn = RecordableTurn()
        store(changes(), in: &turn, host)
        host.deadlinesChanged()
        host.record(turn, also: []) {}
    }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        guard let deadline, deadline <= time, let host = host as? any ConnectionHost else { return }
        isTimerSuspended = true
        host.scheduleNextRound { self.runHooks(host) }
    }

    private func runHooks(_ host: any ConnectionHost) {
        for _ in 0..<Self.batchSize {
            guard host.isActive, !host.isParked, let record = table.endedRecords.first,
                let hooks = host.instance as? any ConnectionHooks
            else { break }
            var isTemporary = false
            let failed = { isTemporary = Self.isTemporary($0) }
            let now = host.now
            let hook = host.turns.performHook("onDisconnect", isRepeatable: true, failed: failed) {
                try hooks.disconnect(record, now: now)
            }
            guard !isTemporary else {
                wakeTime = host.now + .seconds(1)
                break
            }
            var turn = hook ?? RecordableTurn()
            if hook == nil { store([.remove(ordinal: record.ordinal)], in: &turn, host) }
            host.record(turn, also: []) {}
        }
        isTimerSuspended = !host.isActive || host.isParked
        if host.isActive { host.deadlinesChanged() }
    }

    /// Returns whether a hook failed because of a transient runtime condition, and must be retried.
    private static func isTemporary(_ error: any Error) -> Bool {
        (error as? DatabaseError)?.reason == .unavailable || ActorError.Code.outboxFull ~= error
    }

    func stop(with error: ActorError, _ host: any PartHost) {
        guard error.is(.actorDestroyed), wasUsed, let host = host as? any ConnectionHost else { return }
        wasUsed = false
        wakeTime = nil
        host.whenCommitted { host.connectionHub.didDestroy(host.address, host.id) }
    }

    // MARK: Retention

    /// Connected clients use an actor without waking it.
    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        if let part = actor.liveActor?.parts.connections {
            return part.table.hasRecords ? ExpiryBlocker(.connection) : nil
        }
        let id: [UInt8] = TurnOperation.itemID(actor.id.rawValue)
        let marker = try actor.store.item(id, of: .partition, in: actor.partition.id, space: .connectedActor)
        return marker == nil ? nil : ExpiryBlocker(.connection)
    }
}
