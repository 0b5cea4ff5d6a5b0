import ApusBase

/// Rebuilds one partition from its state store, its journal records and a backup, any of which may be damaged
/// or missing.
struct PartitionSalvage {
    /// A state store to start from, and the last record that it contains. An empty partition has no store.
    private struct Base {
        var store: RawStateStore?
        /// Nil if the position is unreadable.
        var end: LogEnd?
    }

    private static let unknownEndMargin: UInt64 = 1 << 40

    private let path: String
    private var own: RawStateStore
    private var isMisplaced: Bool = false
    private let log: SalvagedLog
    private let backup: RawStateStore?
    private let target: RebuiltStore
    /// The omitted actors and partition-level items. Records no longer apply to them.
    private var damage: RebuiltStore.Damage = RebuiltStore.Damage()
    private var destroyed: Set<ActorID> = []
    private var fates: [ActorID: PartitionLosses.Fate] = [:]

    /// Prepares to salvage the state store at `path` into a new file at `targetPath`.
    init(path: String, log: SalvagedLog, backup: String?, version: FormatVersion?, targetPath: String) throws
    {
        self.path = path
        self.log = log
        own = try RawStateStore(path: path)
        self.backup = try backup.map { try RawStateStore(path: $0) }
        let versions: [FormatVersion] = [version, own.version, self.backup?.version].compactMap { $0 }
        target = try RebuiltStore(path: targetPath, version: versions.max() ?? .v1)
    }

    /// Whether the state store is known to predate page checksums.
    var isUnverifiable: Bool { own.version != nil && !own.hasChecksums }

    /// Ignores the state store if it belongs to another partition or deployment, and returns whether it does.
    mutating func ignoreStore(ifNotOf partition: PartitionID, in ring: HashRing) throws -> Bool {
        guard let end = own.end, log.chain(through: end).isEmpty else { return false }
        isMisplaced = try own.hasOnlyActors(outside: partition, of: ring)
        if isMisplaced { own.ignoreContents() }
        return isMisplaced
    }

    /// Writes the new file.
    /// - Parameter keepsDoubtful: whether to keep what is readable of damaged actors, even on pages that fail
    ///   their checksum.
    mutating func run(keepsDoubtful: Bool) throws -> PartitionLosses {
        let base: Base = chooseBase()
        // Changes overwrite whole values, and database changes verify their pages. A store at an unknown
        // position can therefore repeat the records that it may already contain.
        let chain = base.end.map(log.chain(through:)) ?? log.chains.last ?? []
        let applied = chain.prefix { record in base.end.map { record.end.position <= $0.position } ?? false }
        // An actor's ID is the position of its creation, so the chain has the whole life of later actors.
        let firstID = ActorID(rawValue: chain.first?.end.position.rawValue ?? .max)
        if let store = base.store {
            let isMixed: Bool = store.isMixed || base.end == nil && log.hasLostRows
            try copy(store, before: firstID, isMixed: isMixed)
            if keepsDoubtful, !isMisplaced {
                try fill(from: RawStateStore(path: path, ignoresChecksums: true), as: .doubtful)
            }
        }
        try apply(applied) { $0.id >= firstID }
        try apply(chain.dropFirst(applied.count)) { _ in true }

        let reached: LogEnd? = chain.last?.end ?? base.end
        for later in log.chains {
            guard let start = later.first?.end.position, let reached, start > reached.position else {
                continue
            }
            try apply(later) { $0.isDestroyed || $0.id.rawValue >= start.rawValue }
        }
        for id in fates.keys.sorted() where try target.addresses[id] != nil && !target.canLoad(id) {
            try omit(id)
        }
        if let backup { try fill(from: backup, as: .restored) }
        for id in target.addresses.keys where damage.affectsPartition || fates[id] != nil {
            try target.wakeUnfinishedRun(of: id)
        }
        try target.finish(at: newEnd(after: reached))
        let isCurrent: Bool = log.isEndCertain && reached.map(log.mayEnd(at:)) ?? true
        return losses(isCurrent: isCurrent)
    }

    /// Prefers an empty partition or the backup if the journal brings it up to date, because neither is
    /// damaged.
    private func chooseBase() -> Base {
        let ownReach: LogEnd? = own.end.map(log.reach(from:))
        let newest: LogEnd? = [ownReach, log.records.last?.end].compactMap { $0 }.max {
            $0.position < $1.position
        }
        func isComplete(_ start: LogEnd) -> Bool {
            let reach: LogEnd = log.reach(from: start)
            return reach.position == newest?.position && reach.hash == newest?.hash
                && reach.position >= log.end
        }
        let localReach: LogEnd? = isComplete(.empty) ? newest : ownReach
        if let end = backup?.end, let localReach, !log.isEndCertain || localReach.position < log.end,
            log.reach(from: end).position > localReach.position
        {
            return Base(store: backup, end: end)
        }
        if isComplete(.empty) { return Base(store: nil, end: .empty) }
        if let end = backup?.end, isComplete(end) { return Base(store: backup, end: end) }
        return Base(store: own, end: own.end)
    }

    private mutating func copy(_ store: RawStateStore, before firstID: ActorID, isMixed: Bool) throws {
        damage = try target.copy(from: store, includesPartition: true) { id, _ in id < firstID }
        if isMixed {
            damage.actors.merge(target.addresses) { known, _ in known }
            damage.unnamedIDs = RawTrees.everything
            damage.affectsPartition = true
        }
        for id in damage.actors.keys.sorted() { try target.remove(id) }
        // A stream of messages with a missing number would never resume. `MessageRepair` restarts empty ones.
        if damage.affectsPartition { try target.remove(.partition) }
    }

    /// Copies the omitted actors from another source.
    private mutating func fill(from source: RawStateStore, as fate: PartitionLosses.Fate) throws {
        let present = Set(target.addresses.keys)
        let incomplete = try target.copy(from: source, includesPartition: false) { id, address in
            let hasSameName: Bool = damage.actors[id].map { $0 == address } ?? true
            return damage.affects(id) && hasSameName && !destroyed.contains(id)
        }
        for id in target.addresses.keys.sorted() where !present.contains(id) {
            if fate == .restored, incomplete.actors[id] != nil { try omit(id) } else { fates[id] = fate }
        }
    }

    private mutating func omit(_ id: ActorID) throws {
        damage.actors[id] = target.addresses[id]
        try target.remove(id)
    }

    private mutating func apply(
        _ records: ArraySlice<SalvagedLog.Record>, where isWanted: (TurnCoalescer.Change) -> Bool
    ) throws {
        var coalescer = TurnCoalescer()
        for record in records where record.bytes[1] == JournalRecord.Kind.turn.rawValue {
            try coalescer.add(
                position: record.end.position, body: record.bytes, from: JournalRecord.headerBytes)
        }
        for change in coalescer.finish() {
            if change.isDestroyed { destroyed.insert(change.id) }
            guard isWanted(change) else { continue }
            let exists: Bool =
                change.id == .partition ? !damage.affectsPartition : target.addresses[change.id] != nil
            guard exists || change.creation != nil, try !target.apply(change) else { continue }
            try omit(change.id)
            if let address = change.creation?.address { damage.actors[change.id] = address }
        }
    }

    /// Returns an end from which the partition reuses no known actor ID.
    private func newEnd(after reached: LogEnd?) -> LogEnd {
        let ends: [LogEnd] = [reached, log.records.last?.end, backup?.end].compactMap { $0 }
        var end: LogEnd = ends.max { $0.position < $1.position } ?? .empty
        let lastID: ActorID =
            [target.addresses.keys.max(), damage.actors.keys.max()].compactMap { $0 }.max() ?? .partition
        end.position = max(end.position, log.end, LogPosition(rawValue: lastID.rawValue))
        // The true end is unknown, and the idempotency keys of steps contain the IDs of deleted actors too.
        if reached == nil, log.end == .zero { end.position.rawValue += Self.unknownEndMargin }
        return end
    }

    private func losses(isCurrent: Bool) -> PartitionLosses {
        var losses = PartitionLosses()
        for (id, address) in damage.actors where !destroyed.contains(id) && !target.contains(address) {
            losses.actors[address] = .lost
        }
        for (id, address) in target.addresses {
            losses.actors[address] = fates[id] ?? (isCurrent ? nil : .stale)
        }
        losses.mayLackUnnamedActors = !damage.unnamedIDs.isEmpty || !isCurrent
        losses.lacksPartitionItems = damage.affectsPartition
        return losses
    }
}
