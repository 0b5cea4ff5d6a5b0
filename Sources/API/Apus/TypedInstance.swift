import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Synchronization

/// Holds an actor's typed state and runs its user code. The host calls its turns one at a time.
package final class TypedInstance<Definition: DurableActor>: ActorInstance {
    private struct LiveState: Sendable {
        var state: Definition.State
        var memory: Definition.MakeMemoryOutput
        var encoded: [UInt8]
        /// Caches the JSON of the state's collections. It is nil after loading JSON that may differ from the
        /// current type's encoding.
        var collections: EncodedCollections?
        var unreadValues: UnreadValues?
        /// The counter from which turns generate names for unnamed schedules.
        var scheduleNumber: UInt64 = 0
    }

    let kind: KindDefinition<Definition>
    let key: ActorKey
    let database: any DatabaseSource
    let streams: any StreamSource
    let blobs: any BlobSource
    let queues: any QueueSource
    let connections: (any ConnectionSource)?
    /// The mutable state. It needs a lock because `Workflow.latestState` can read it on any thread.
    private let liveState: Mutex<LiveState>

    init(
        _ kind: KindDefinition<Definition>, key: ActorKey, database: any DatabaseSource,
        streams: any StreamSource, blobs: any BlobSource, queues: any QueueSource,
        connections: (any ConnectionSource)?
    ) {
        self.kind = kind
        self.key = key
        self.database = database
        self.streams = streams
        self.blobs = blobs
        self.queues = queues
        self.connections = connections
        liveState = Mutex(
            LiveState(state: Definition.State(), memory: kind.definition.makeMemory(), encoded: []))
    }

    /// The maximum size of the state's JSON (A20).
    static var stateBytesMax: Int { 1 << 20 }

    var definition: Definition { kind.definition }
    var state: Definition.State { liveState.withLock { $0.state } }
    var memory: Definition.MakeMemoryOutput { liveState.withLock { $0.memory } }
    package var encodedState: [UInt8] { liveState.withLock { $0.encoded } }

    package func create(input: [UInt8]?, now: Timestamp, caller: RequestContext?) throws -> TurnEffects {
        let input = try input.map { bytes throws(ActorError) in
            try PayloadCoding.decodeInput(Definition.Input.self, from: bytes, origin: .stored)
        }
        return try runTurn(now: now, caller: caller) { turn in
            try kind.definition.onCreate(&turn, input: input)
        }.effects
    }

    package func restore(state: [UInt8]?) throws {
        guard let state else { return }
        guard !Self.isEmptyState(state) else { return liveState.withLock { $0.encoded = state } }
        let coding = kind.stateCoding
        var loaded = try coding.load(Definition.State.self, from: state)
        var encoded = state
        if coding.isOutdated(state), let nativeJSON = loaded.nativeJSON {
            encoded =
                try loaded.unreadValues?.storedForm(of: nativeJSON, coding: coding, limit: Self.stateBytesMax)
                ?? coding.storedForm(nativeJSON)
            try Self.checkSize(of: encoded)
        }
        liveState.withLock {
            $0.state = loaded.state
            $0.encoded = encoded
            $0.unreadValues = loaded.unreadValues
            $0.collections = loaded.nativeJSON == encoded ? loaded.collections : nil
        }
    }

    package var unreadPaths: [String] { liveState.withLock { $0.unreadValues }?.paths ?? [] }

    private static func checkSize(of encoded: [UInt8]) throws(ActorError) {
        guard DateMarker.unmarkedByteCount(of: encoded, ifOver: stateBytesMax) > stateBytesMax else { return }
        throw .stateTooLarge(limit: stateBytesMax)
    }

    /// Whether the state type is `NoState` and the stored JSON is `{}`. Such an actor can wake without
    /// encoding or decoding any JSON.
    static func isEmptyState(_ encoded: [UInt8]) -> Bool {
        Definition.State.self == NoState.self && encoded.elementsEqual("{}".utf8)
    }

    package func wake(now: Timestamp) throws -> TurnEffects {
        var effects: TurnEffects = try runTurn(now: now) { turn in try kind.definition.onWake(&turn) }.effects
        // A declaration takes over the schedule with its name.
        effects.schedules = effects.schedules.filter { !kind.declaresSchedule($0.name) }.map(\.declaredOnWake)
        return effects
    }

    package func sleep(now: Timestamp) throws -> TurnEffects {
        try runTurn(now: now) { turn in try kind.definition.onSleep(&turn) }.effects
    }

    package func destroy(now: Timestamp, caller: RequestContext?) throws -> TurnEffects {
        try runTurn(now: now, caller: caller) { turn in turn.destroy() }.effects
    }

    package func handleFailure(_ failure: RunFailure, now: Timestamp) throws -> TurnEffects {
        try runTurn(now: now) { turn in try kind.definition.onFailure(&turn, failure) }.effects
    }

    package func handleCancellation(_ cancellation: RunCancellation, now: Timestamp) throws -> TurnEffects {
        try runTurn(now: now) { turn in
            _ = try kind.definition.onCancel(&turn, cancellation)
            for hook in kind.cleanupHooks { try hook.cleanUp(&turn) }
            if !database.isEmpty { try TurnCleanup.subAgents?.stopSubAgents(in: &turn) }
        }.effects
    }

    var address: ActorAddress { get throws { ActorAddress(kind: try ActorKind(kind.name), key: key) } }

    package func perform(
        _ action: String, input: [UInt8], origin: InputOrigin, now: Timestamp, scheduledAt: Timestamp?,
        caller: RequestContext?
    ) throws -> (output: [UInt8], effects: TurnEffects?) {
        guard let performer = kind.performers[action] else {
            throw ActorError.actionNotFound(action, kind: try ActorKind(kind.name), known: kind.actions)
        }
        return try performer(self, input, origin, now, scheduledAt, caller)
    }

    @concurrent package func perform(
        _ action: String, input: [UInt8], _ driver: any ActionDriver
    ) async throws -> [UInt8] {
        guard let performer = kind.asyncPerformers[action] else {
            throw ActorError.actionNotFound(action, kind: try ActorKind(kind.name), known: kind.actions)
        }
        return try await performer(self, input, driver)
    }

    func view(now: Timestamp, caller: RequestContext?) -> ActorView<Definition> {
        ActorView(
            state: state, key: key, now: now, caller: caller, db: Database(database, .read), instance: self)
    }

    /// Runs `body` as a turn on a copy of the state. The copy replaces the state only if the turn succeeds.
    func runTurn<Result>(
        now: Timestamp, scheduledAt: Timestamp? = nil, caller: RequestContext? = nil,
        _ body: (inout Turn<Definition>) throws -> Result
    ) throws -> (value: Result, effects: TurnEffects) {
        var before = liveState.withLock { $0 }
        var turn = Turn<Definition>(
            state: before.state, memory: before.memory, key: key, now: now, db: Database(database, .write),
            scheduledAt: scheduledAt, caller: caller, instance: self, scheduleNumber: before.scheduleNumber)
        let result = try body(&turn)
        if turn.effects.destroysActor, !TurnCleanup.followsDestruction {
            if connections != nil { try disconnectAll(&turn) }
            try kind.definition.onDestroy(&turn)
            if !database.isEmpty { try TurnCleanup.subAgents?.destroySubAgents(in: &turn) }
        }
        if let failure = turn.deferredError { throw failure }
        var effects = turn.effects
        if turn.connectionDraft != nil { effects.connections = turn.currentConnections.changes }
        if Definition.MakeMemoryOutput.self != NoState.self {
            effects.commitMemory = { [memory = turn.memory] in self.liveState.withLock { $0.memory = memory }
            }
        }
        if turn.discardsUnreadValues {
            before.unreadValues = nil
            before.collections = nil
        }
        if effects.destroysActor {
            // Only due rollbacks can still read this state, so it need not be encodable or within the limit.
            effects.state = try? storeState(turn.state, after: before)
        } else {
            effects.state = try storeState(turn.state, after: before)
        }
        if effects.state != nil { effects.attributes = kind.attributeTable.record(of: turn.state) }
        // Skip the scan if both states are the type's own encoding.
        if let stored = effects.state, before.unreadValues != nil || before.collections == nil {
            let exist = SetAsideValues.exist(in: stored)
            if exist != SetAsideValues.exist(in: before.encoded) { effects.hasSetAsideValues = exist }
        }
        if turn.scheduleNumber != before.scheduleNumber {
            let number = turn.scheduleNumber
            liveState.withLock { $0.scheduleNumber = number }
        }
        return (result, effects)
    }

    /// Stores the state after a turn. Returns its encoding if it changed, and nil otherwise.
    private func storeState(_ state: Definition.State, after before: LiveState) throws -> [UInt8]? {
        if Self.isEmptyState(before.encoded) { return nil }
        if before.collections != nil, kind.stateLayout?.areIdentical(state, before.state) == true {
            return nil
        }
        var collections: EncodedCollections? = before.collections ?? EncodedCollections()
        var encoded: [UInt8]?
        var unread: UnreadValues?
        if before.unreadValues == nil, kind.stateCoding.storesNativeJSON {
            encoded = try PayloadCoding.encode(state, previous: before.encoded, &collections)
        } else if let plain = try PayloadCoding.encode(state, previous: [], &collections) {
            unread = before.unreadValues
            try unread?.reattach(to: plain, of: Definition.State.self)
            let stored =
                try unread?.storedForm(of: plain, coding: kind.stateCoding, limit: Self.stateBytesMax)
                ?? kind.stateCoding.storedForm(plain)
            if unread?.isEmpty == true { unread = nil }
            if stored != before.encoded { encoded = stored }
        }
        if let encoded { try Self.checkSize(of: encoded) }
        liveState.withLock { live in
            live.collections = collections
            if let encoded {
                live.state = state
                live.encoded = encoded
                live.unreadValues = unread
            }
        }
        return encoded
    }

    @concurrent package func run(_ driver: any RunDriver) async throws -> [UInt8] {
        var workflow = Workflow<Definition>(
            instance: self, driver: driver, scope: .root, branch: .root, path: HistoryPath([]))
        let output: Definition.RunOutput = try await kind.definition.run(&workflow)
        if Definition.RunOutput.self == Void.self { return Payload.null.bytes }
        guard let output = output as? any Encodable else { return Payload.null.bytes }
        return try PayloadCoding.encode(output)
    }
}
