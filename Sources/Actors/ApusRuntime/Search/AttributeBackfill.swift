import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import CApusTraps
import Logging
import Synchronization

/// Derives the search attributes of actors that were stored before their kind declared them.
///
/// The backfill processes each partition that the node starts serving. It decodes states on a background
/// thread without waking actors, so no hooks run. It stores no progress, because the index shows which actors
/// remain.
struct AttributeBackfill {
    /// The attributes derived from one actor's stored state.
    private struct DerivedAttributes: Sendable {
        var actor: StoredActor
        /// The encoded `AttributeRecord`, or nil if the kind no longer declares attributes.
        var record: [UInt8]?
        var hasTrapped: Bool = false
    }

    private static let actorsPerBatch = 256
    private static let bytesPerBatch = 1 << 20
    /// The number of traps after which a kind's backfill stops, because each trap leaks a thread. Actors that
    /// trapped are marked, so that the next process can skip them.
    private static let trapsMax: Int = 500
    /// A hang counts as this many traps toward the limits, because a hung thread also consumes CPU time.
    private static let hangWeight: Int = 200
    /// The number of repeated traps after which the backfill skips actors that trapped in an earlier
    /// backfill. Until then, those actors are retried in case the code was fixed.
    private static let repeatedTrapsMax: Int = 3

    private let shards: [Shard]
    private var trapCounts: [String: Int] = [:]
    private var repeatedTrapCounts: [String: Int] = [:]
    private var store: any HostStore { shards[0].store }
    private var exits: ExitLedger? { shards[0].settings.exits }
    private var logger: Logger { shards[0].logger }

    /// Starts the backfill task. Yield a partition to the returned continuation to backfill it.
    /// - Returns: nil if no backfill is needed.
    static func start(on shards: [Shard]) -> AsyncStream<PartitionID>.Continuation? {
        guard shards[0].kinds.values.contains(where: { !$0.attributeSchema.isEmpty }),
            shards[0].settings.replayCheck == nil, shards[0].settings.steppedSeed == nil
        else { return nil }
        let (partitions, continuation) = AsyncStream<PartitionID>.makeStream()
        let task = Task {
            var backfill = AttributeBackfill(shards: shards)
            for await partition in partitions { try await backfill.backfillWithRetries(partition) }
        }
        continuation.onTermination = { _ in task.cancel() }
        return continuation
    }

    private mutating func backfillWithRetries(_ partition: PartitionID) async throws(CancellationError) {
        while !Task.isCancelled {
            do {
                if store.formatVersion >= .v3 { return try await backfillOnce(partition) }
            } catch let error as StoreError where !error.isTransient {
                if case .closed = error { throw CancellationError() }
                return logger.error(
                    "cannot index the attributes in partition \(partition.rawValue): \(error)")
            } catch {
                if Task.isCancelled { break }
                // Stop if the partition is no longer served. Its backfill restarts when any node serves it.
                let shard = shards[Int(partition.rawValue) % shards.count]
                guard await shard.executor.run({ shard.partitions[partition]?.isServing == true }) else {
                    return
                }
            }
            try? await Task.sleep(for: .seconds(1))
        }
        throw CancellationError()
    }

    private mutating func backfillOnce(_ partition: PartitionID) async throws {
        _ = try await PartitionVisit.run(in: [partition], of: shards) { _ in }
        guard store.appliedPosition(of: partition) > .zero else { return }
        let outdated = try await Thread.run(name: "apus-backfill") { [self] in
            try outdatedActors(in: partition)
        }
        for (kind, actors) in outdated {
            let marked = try await Thread.run(name: "apus-backfill") { [self] in
                let range = IndexRange.signature(kind.attributeSchema.trapSignature, of: kind.name)
                return Set(try store.index(of: partition).postings(in: range).map(\.actor))
            }
            var rest = actors[...]
            while trapCounts[kind.name, default: 0] < Self.trapsMax {
                if !marked.isEmpty, repeatedTrapCounts[kind.name, default: 0] >= Self.repeatedTrapsMax {
                    rest.removeAll(where: marked.contains)
                }
                guard !rest.isEmpty else { break }
                let trapCount = apus_traps_count()
                let batch = try await Thread.run(name: "apus-backfill") { [self, rest] in
                    try derive(rest, of: kind, in: partition)
                }
                rest = rest.dropFirst(batch.count)
                if let blamed = batch.derived.last, blamed.hasTrapped {
                    let isHang = apus_traps_count() == trapCount
                    let isRepeated = marked.contains(blamed.actor.id)
                    let weight = isHang ? Self.hangWeight : 1
                    if isRepeated { repeatedTrapCounts[kind.name, default: 0] += weight }
                    countTrap(of: blamed.actor.address, weight: weight)
                }
                // Write the batch and wait until it is applied, so that the backfill cannot build up a
                // backlog.
                let isWritten = try await PartitionVisit.run(in: [partition], of: shards) { owned in
                    if owned.isServing { for derived in batch.derived { Self.write(derived, to: owned) } }
                    return owned.isServing
                }
                guard isWritten[partition] == true else { throw ActorError.moved }
            }
        }
    }

    private func outdatedActors(in partition: PartitionID) throws -> [(any ActorKindDefinition, [ActorID])] {
        let index = try store.index(of: partition)
        let counts = try index.counts(with: []).counts
        return try shards[0].kinds.sorted { $0.key < $1.key }.compactMap { name, kind in
            let schema = kind.attributeSchema
            let signatures = counts.bySignature[name] ?? [:]
            func actors(_ range: IndexRange) throws -> [ActorID] {
                try index.postings(in: range).map(\.actor)
            }
            if schema.isEmpty {
                return (kind, try signatures.keys.flatMap { try actors(.signature($0, of: name)) })
            }
            let indexedCount = signatures[schema.signature] ?? 0
            guard indexedCount < counts.total(of: name) else { return nil }
            let current = try actors(.signature(schema.signature, of: name))
            return (kind, Set(try actors(.keys(of: name))).subtracting(current).sorted())
        }
    }

    /// Derives the attributes of one batch of actors, stopping early if user code traps or hangs.
    /// - Returns: The attributes, and the number of actors processed.
    private func derive(
        _ actors: ArraySlice<ActorID>, of kind: any ActorKindDefinition, in partition: PartitionID
    ) throws -> (derived: [DerivedAttributes], count: Int) {
        var loaded = [(actor: StoredActor, count: Int)]()
        var count = 0
        var bytes = 0
        for id in actors.prefix(Self.actorsPerBatch) where bytes < Self.bytesPerBatch {
            count += 1
            // Skip parked actors, whose code must not run. They are indexed when they are released.
            guard let actor = try store.actor(id, in: partition), !actor.isTombstone,
                (try? actor.runRecord())?.parking == nil, !ExitReview.isPaused(actor.address, on: shards[0]),
                exits?.hasReachedStrikeLimit(actor.address.exitMark) != true
            else { continue }
            loaded.append((actor, count))
            bytes += actor.state?.count ?? 0
        }
        let progress = Progress()
        let work: @Sendable () -> Bool = { [loaded, exits] in
            let thread = apus_thread_current()
            if let thread { exits?.attach(thread) }
            for (actor, _) in loaded {
                if let thread { apus_marker_begin(thread, actor.address.exitMark) }
                // Skip a state that cannot be decoded. Its actor is parked when it is next loaded.
                let derived = try? DerivedAttributes(
                    actor: actor, record: kind.attributes(ofState: actor.state))
                progress.results.withLock { $0.append(derived) }
            }
            return true
        }
        _ = apus_traps_install() ? GuardedCall.run(within: kind.options.turnTimeout, work) : work()
        let results = progress.results.withLock { $0 }
        let derived = results.compactMap { $0 }
        guard let blamed = loaded.dropFirst(results.count).first else { return (derived, count) }
        let mark = AttributeRecord(signature: kind.attributeSchema.trapSignature, attributes: []).encoded()
        return (
            derived + [DerivedAttributes(actor: blamed.actor, record: mark, hasTrapped: true)], blamed.count
        )
    }

    private final class Progress: Sendable {
        let results = Mutex<[DerivedAttributes?]>([])
    }

    private mutating func countTrap(of actor: ActorAddress, weight: Int) {
        trapCounts[actor.kind.name, default: 0] += weight
        let wasAbandoned = trapCounts[actor.kind.name, default: 0] >= Self.trapsMax
        logger.error(
            """
            the code that derives the search attributes of \(actor) trapped or timed out\
            \(wasAbandoned ? "; the backfill of this kind stops until the node restarts" : "")
            """)
    }

    private static func write(_ derived: DerivedAttributes, to owned: OwnedPartition) {
        let id = derived.actor.id
        if let actor = owned.actors[id] {
            // Do not skip loaded actors: they lack attributes if they were loaded before the format upgrade.
            return actor.afterTurnOrUnload {
                guard actor.lifecycle.isActive else { return write(derived, to: owned) }
                guard !actor.isParked, !derived.hasTrapped else { return }
                let isSafe = actor.instance.encodedState == derived.actor.state
                if actor.parts.attributes.refresh(actor, hasNewState: isSafe) { actor.record([]) {} }
            }
        }
        // Skip an actor whose state has changed since it was read. The turn that changed it stored newer
        // attributes.
        guard owned.isServing, let stored = try? owned.shard.store.actor(id, in: owned.id),
            stored.state == derived.actor.state, !stored.isTombstone
        else { return }
        _ = owned.shard.append(
            ActorCommit.record(of: id, nil, [AttributePart.operation(derived.record)]), to: owned)
    }
}
