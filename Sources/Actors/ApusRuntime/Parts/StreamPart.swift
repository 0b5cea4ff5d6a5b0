import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import Synchronization

/// The interface of the actor that `StreamPart` uses.
protocol StreamHost: TurnHost {
    /// The position of the last record applied to the partition's state store.
    var appliedPosition: LogPosition { get }
    /// Notifies the readers of the actor's streams that new events are committed.
    func streamsAdvanced()
    /// Sends the remaining events in `registry` to the readers of a destroyed actor, and then closes the
    /// readers.
    func streamsDestroyed(_ registry: StreamRegistry)
}

/// The durable streams of one actor.
///
/// Changes are added to the actor's pending operations, so they commit atomically with the turn or step
/// outcome that caused them. Values emitted by a running step need records of their own. At most one such
/// record is in flight, and the next contains all values emitted in the meantime.
///
/// `@unchecked Sendable`: other threads call only `snapshot`, which reads `sharedState` under its lock.
final class StreamPart: ActorPart, StreamSource, @unchecked Sendable {
    private struct SharedState {
        var registry = StreamRegistry()
        /// The storage from which older events are read, or nil until the actor has stored a stream.
        var storage: (any ActorStorage)?
        /// The step attempt whose commit turn is running. Its stream output is marked complete if the turn
        /// succeeds.
        var committingWriter: StreamRegistry.Writer?
    }

    /// The number of uncommitted bytes above which `emit` waits for a commit.
    static let uncommittedBytesMax = 256 << 10

    private let sharedState = Mutex(SharedState())
    /// Whether the actor has streams in memory. If not, readers look in the state store.
    private(set) var isInUse = false
    private var isFlushing = false
    private var isDestroyed = false
    private var uncommittedBytes = 0
    /// Committed changes whose events stay in memory until the state store has them, oldest first.
    private var unappliedChanges: [(position: LogPosition, marks: StreamRegistry.Marks)] = []
    private var blockedWriters: [() -> Void] = []
    private(set) var wakeTime: Timestamp?

    var deadline: Timestamp? { wakeTime }

    func isBusy(at time: Timestamp) -> Bool { isFlushing }

    // MARK: Reading

    func snapshot() -> (registry: StreamRegistry, fetch: StreamLog.Fetch) {
        var current = sharedState.withLock { $0 }
        if let writer = current.committingWriter { current.registry.end(writer, nil) }
        return (current.registry, Self.fetch(from: current.storage))
    }

    func stream(named name: String) -> StreamLog? { sharedState.withLock { $0.registry.streams[name] } }

    static func fetch(from storage: (any ActorStorage)?) -> StreamLog.Fetch {
        { from, through in
            try storage?.items(from: from, through: through, in: .stream).map { ($0.id, $0.body) } ?? []
        }
    }

    func restore(_ host: any PartHost) throws {
        var registry = StreamRegistry()
        try registry.load(Self.fetch(from: host.storage)) { host.jobs }
        guard !registry.streams.isEmpty else { return }
        host.addToCommit(updateRegistry(host) { $0 = registry })
    }

    // MARK: Turns

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        // Estimate generously, because a change can also write a header, a final event and a deletion.
        effects.streams.reduce(0) { total, change in
            if case .append(_, let value) = change {
                total + value.count + 96
            } else {
                total + 8_192
            }
        }
    }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        guard !effects.streams.isEmpty else { return }
        try sharedState.withLock { $0.registry }.check(effects.streams)
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        guard !effects.streams.isEmpty else { return }
        let writer = sharedState.withLock { $0.committingWriter.take() }
        let now = host.now.rawValue
        let operations = updateRegistry(host) { registry in
            if let writer { registry.end(writer, nil) }
            // This cannot fail, because `check` has already accepted the changes.
            try? registry.apply(effects.streams, at: now)
        }
        turn.changesStreams = true
        // For a new actor, add the operations to the turn. `addToCommit` would place them before the
        // operation that creates the actor.
        if host.id == .partition {
            turn.operations += operations
        } else {
            host.addToCommit(operations)
        }
    }

    // MARK: Steps

    /// Appends a value that a running step attempt emits to the next record. Call `throttle` afterwards.
    func emit(
        _ value: [UInt8], to stream: StreamSettings, by writer: StreamRegistry.Writer, _ host: any PartHost
    ) throws {
        host.addToCommit(
            try updateRegistry(host, affectsExpiry: false) { try $0.emit(value, to: stream, by: writer) })
    }

    /// Calls `resume` when a step attempt may emit its next value.
    func throttle(_ host: any PartHost, resume: @escaping () -> Void) {
        // Flush a large batch now, so that it cannot push an unrelated turn over the record size limit.
        host.flushIfOverLimit()
        if uncommittedBytes > Self.uncommittedBytesMax {
            blockedWriters.append(resume)
        } else {
            resume()
        }
    }

    /// Appends all values of a worker's request to the next record, or none if one is rejected.
    /// - Returns: The attempt's ID in each stream.
    func emit(
        _ values: [[UInt8]], to stream: StreamSettings, by writer: StreamRegistry.Writer, _ host: any PartHost
    ) throws -> [ExactString: Int] {
        let operations: [TurnOperation] = try updateRegistry(host, affectsExpiry: false) { registry in
            try registry.check(values.map { .append(stream, $0) })
            for value in values { try registry.emit(value, to: stream, by: writer) }
        }
        host.addToCommit(operations)
        return sharedState.withLock { $0.registry.attempts(of: writer) }
    }

    /// Keeps the values that an attempt has emitted so far. The caller must then record its checkpoint.
    func checkpoint(_ writer: StreamRegistry.Writer, _ host: any PartHost) {
        guard isInUse else { return }
        host.addToCommit(updateRegistry(host, affectsExpiry: false) { $0.checkpoint(writer) })
    }

    func discardValues(ofStep step: String, _ host: any PartHost) throws {
        guard isInUse else { return }
        let fetch = Self.fetch(from: host.storage)
        host.addToCommit(
            try updateRegistry(host, affectsExpiry: false) { try $0.discardValues(ofStep: step, fetch) })
    }

    /// Runs a step's commit turn. Stream reads inside the turn see the attempt's output as complete.
    func withCommitTurn<Value>(_ writer: StreamRegistry.Writer?, _ turn: () throws -> Value) rethrows -> Value
    {
        guard let writer else { return try turn() }
        sharedState.withLock { $0.committingWriter = writer }
        defer { sharedState.withLock { $0.committingWriter = nil } }
        return try turn()
    }

    /// Ends a step attempt in all streams that it wrote to. `reason` is nil if the attempt succeeded.
    func end(_ writer: StreamRegistry.Writer, _ reason: StreamAbandonment?, _ host: any PartHost) {
        host.addToCommit(updateRegistry(host, affectsExpiry: false) { $0.end(writer, reason) })
    }

    // MARK: The run

    func runEnded(_ end: StreamEnd, _ host: any PartHost) {
        guard isInUse else { return }
        host.addToCommit(updateRegistry(host) { $0.endAll(end, at: host.now.rawValue) })
        host.deadlinesChanged()
    }

    /// Restarts the streams after the run was restarted or restored from a backup.
    func runReplaced(_ host: any PartHost) {
        guard isInUse else { return }
        host.addToCommit(updateRegistry(host) { $0.restart(at: host.now.rawValue) })
        host.deadlinesChanged()
    }

    /// Resumes the streams after the run was recovered or rewound.
    /// - Parameter discarded: the paths of the operations that will run again.
    func runResumed(discarding discarded: @autoclosure () -> Set<String>, _ host: any PartHost) throws {
        guard isInUse else { return }
        let paths = discarded()
        let fetch = Self.fetch(from: host.storage)
        host.addToCommit(try updateRegistry(host) { try $0.resume(fetch, discarding: paths) })
        host.deadlinesChanged()
    }

    // MARK: Lifecycle

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        guard let wakeTime, wakeTime <= time else { return }
        host.addToCommit(updateRegistry(host) { $0.expire(at: time.rawValue) })
    }

    func stop(with error: ActorError, _ host: any PartHost) {
        guard error.is(.actorDestroyed), !isDestroyed, let host = host as? any StreamHost else { return }
        isDestroyed = true
        wakeTime = nil
        // Send the final events to readers without storing them, because destroying the actor deletes its
        // streams.
        var registry = sharedState.withLock { $0.registry }
        registry.endAll(.destroyed, at: host.now.rawValue)
        registry.commitAll()
        host.whenCommitted { host.streamsDestroyed(registry) }
    }

    func epochEnded() { blockedWriters = [] }

    // MARK: Records

    /// Changes the streams, and arranges for readers to see the change once it is committed.
    /// - Returns: the operations that store the change.
    private func updateRegistry(
        _ host: any PartHost, affectsExpiry: Bool = true, _ body: (inout StreamRegistry) throws -> Void
    ) rethrows -> [TurnOperation] {
        guard !isDestroyed else { return [] }
        let operations = try sharedState.withLock { shared in
            try body(&shared.registry)
            if affectsExpiry { wakeTime = shared.registry.nextExpiry.map(Timestamp.init(rawValue:)) }
            if shared.storage == nil, host.id != .partition { shared.storage = host.storage }
            return shared.registry.takeOperations()
        }
        isInUse = true
        uncommittedBytes += operations.byteCount
        if !isFlushing, let host = host as? any StreamHost {
            isFlushing = true
            host.scheduleNextRound { self.flush(host) }
        }
        return operations
    }

    private func flush(_ host: any StreamHost) {
        guard host.id != .partition else {
            // The actor has no ID yet. Retry in the next round, unless its creation has failed.
            if host.isActive { host.scheduleNextRound { self.flush(host) } }
            return
        }
        // Write nothing if the actor is being unloaded. Its next activation notifies the readers.
        let isRecorded = host.pendingByteCount == 0
        guard isRecorded || host.isActive, !isDestroyed else { return }
        let marks = sharedState.withLock { shared in
            if shared.storage == nil { shared.storage = host.storage }
            return shared.registry.takeMarks()
        }
        if !isRecorded { host.record([]) {} }
        let position = host.logPosition
        let byteCount = uncommittedBytes
        host.whenCommitted { self.didCommit(marks, at: position, byteCount: byteCount, host) }
    }

    private func didCommit(
        _ marks: StreamRegistry.Marks, at position: LogPosition, byteCount: Int, _ host: any StreamHost
    ) {
        sharedState.withLock { $0.registry.markCommitted(marks) }
        if !isDestroyed { host.streamsAdvanced() }
        unappliedChanges.append((position, marks))
        let applied = host.appliedPosition
        let count = unappliedChanges.firstIndex { $0.position > applied } ?? unappliedChanges.count
        isFlushing = sharedState.withLock { shared in
            for (_, marks) in unappliedChanges.prefix(count) { shared.registry.evictApplied(marks) }
            return shared.registry.hasChanges
        }
        unappliedChanges.removeFirst(count)
        uncommittedBytes -= byteCount
        if isFlushing {
            host.scheduleNextRound { self.flush(host) }
        } else if wakeTime != nil {
            host.deadlinesChanged()
        }
        guard uncommittedBytes <= Self.uncommittedBytesMax else { return }
        for resume in exchange(&blockedWriters, with: []) { resume() }
    }

    // MARK: Retention

    /// Streams are results, which expire with the actor.
    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? { nil }
}
