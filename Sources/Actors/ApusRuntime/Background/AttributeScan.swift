import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import CApusTraps
import Synchronization

/// Derives the attributes of a partition's outdated actors from their stored states.
struct AttributeScan: ScanCursor {
    /// The attributes derived from one actor's stored state.
    struct DerivedAttributes: Sendable {
        var actor: StoredActor
        /// The encoded `AttributeRecord`, or nil if the kind no longer declares attributes.
        var record: [UInt8]?
        var hasTrapped: Bool = false
    }

    private struct Backlog: Sendable {
        let kind: any ActorKindDefinition
        var actors: ArraySlice<ActorID>
        /// The actors whose code trapped in an earlier backfill.
        let marked: Set<ActorID>
    }

    private static let actorsPerBatch = 256
    private static let bytesPerBatch = 1 << 20

    private let shard: Shard
    private let partition: PartitionID
    private let limits: BackfillLimits
    private var hasListedActors: Bool = false
    /// A stack of the remaining work.
    private var backlogs: [Backlog] = []

    init(of partition: OwnedPartition, within limits: BackfillLimits) {
        shard = partition.shard
        self.partition = partition.id
        self.limits = limits
    }

    private var store: any HostStore { shard.store }
    private var exits: ExitLedger? { shard.settings.exits }
    var isFinished: Bool { hasListedActors && backlogs.isEmpty }

    mutating func readPage(into page: inout [DerivedAttributes]) throws {
        if !hasListedActors {
            hasListedActors = true
            try listActors()
        }
        guard var backlog = backlogs.popLast(), !limits.isAbandoned(backlog.kind.name) else { return }
        let marked: Set<ActorID> = backlog.marked
        if !marked.isEmpty, limits.skipsMarkedActors(of: backlog.kind.name) {
            backlog.actors.removeAll(where: marked.contains)
        }
        let trapCount = apus_traps_count()
        let batch = try derive(backlog.actors, of: backlog.kind)
        page = batch.derived
        backlog.actors.removeFirst(batch.count)
        if !backlog.actors.isEmpty { backlogs.append(backlog) }
        guard let blamed = page.last, blamed.hasTrapped else { return }
        limits.countTrap(
            of: blamed.actor.address, isHang: apus_traps_count() == trapCount,
            isRepeated: marked.contains(blamed.actor.id), logger: shard.logger)
    }

    private mutating func listActors() throws {
        for (kind, actors) in try outdatedActors().reversed() where !actors.isEmpty {
            let range = IndexRange.signature(kind.attributeSchema.trapSignature, of: kind.name)
            let marked: [ActorID] = try store.index(of: partition).postings(in: range).map(\.actor)
            backlogs.append(Backlog(kind: kind, actors: actors[...], marked: Set(marked)))
        }
    }

    private func outdatedActors() throws -> [(any ActorKindDefinition, [ActorID])] {
        let index = try store.index(of: partition)
        let counts = try index.counts(with: []).counts
        return try shard.kinds.sorted { $0.key < $1.key }.compactMap { name, kind in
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
        _ actors: ArraySlice<ActorID>, of kind: any ActorKindDefinition
    ) throws -> (derived: [DerivedAttributes], count: Int) {
        var loaded = [(actor: StoredActor, count: Int)]()
        var count = 0
        var bytes = 0
        for id in actors.prefix(Self.actorsPerBatch) where bytes < Self.bytesPerBatch {
            count += 1
            // Skip parked actors, whose code must not run. They are indexed when they are released.
            guard let actor = try store.actor(id, in: partition), !actor.isTombstone,
                (try? actor.runRecord())?.parking == nil, !ExitReview.isPaused(actor.address, on: shard),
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
        _ = apus_traps_install() ? try GuardedCall.run(within: kind.options.turnTimeout, work) : work()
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
}
