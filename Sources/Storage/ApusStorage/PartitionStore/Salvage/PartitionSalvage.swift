import ApusBase

/// Builds a new state store from the readable rows of one state store and from journal records. Other
/// salvages of the same partition can then fill its gaps.
struct PartitionSalvage {
    /// How the data of another salvage relates to this one's.
    enum Quality {
        /// Both have reached the same record.
        case exact
        /// The other one has kept actors from pages that fail their checksum.
        case doubtful
        case older
    }

    private let path: String
    private let target: RebuiltStore
    /// The actors and partition-level items that are not exact. Records no longer apply to omitted ones.
    private var damage: RebuiltStore.Damage = RebuiltStore.Damage()
    /// The part of `damage` about which no other salvage has been certain yet.
    private var gaps: RebuiltStore.Damage = RebuiltStore.Damage()
    private var destroyed: Set<ActorID> = []
    private var fates: [ActorID: PartitionLosses.Fate] = [:]

    /// Copies a candidate's rows to a new file at `path`, and applies the records of `log`.
    init(
        _ candidate: RecoveryPlan.Candidate, log: SalvagedLog, version: FormatVersion, path: String,
        keepsDoubtful: Bool = false
    ) throws {
        self.path = path
        target = try RebuiltStore(path: path, version: version)
        // An actor's ID is the position of its creation, so the chain has the whole life of later actors.
        let firstID = ActorID(rawValue: candidate.chain.first?.end.position.rawValue ?? .max)
        if let source = candidate.copy, let store = source.store {
            try copy(store, before: firstID, isMixed: source.isMixed)
            if keepsDoubtful {
                let unverified = try RawStateStore(path: source.path, ignoresChecksums: true)
                try copyActors(in: damage, from: unverified, as: .doubtful, includesPartition: false)
            }
        }
        let unapplied = candidate.unapplied
        try apply(candidate.chain.dropLast(unapplied.count)) { $0.id >= firstID }
        try apply(unapplied) { _ in true }
        for later in log.chains {
            guard let start = later.first?.end.position, start > candidate.reach.position else { continue }
            try apply(later) { $0.isDestroyed || $0.id.rawValue >= start.rawValue }
        }
        for id in fates.keys.sorted() where try target.addresses[id] != nil && !target.canLoad(id) {
            try omit(id)
        }
        damage.actors = damage.actors.filter { !destroyed.contains($0.key) }
        gaps = damage
    }

    var hasGaps: Bool { !gaps.isEmpty }
    var lastID: ActorID { (Array(target.addresses.keys) + damage.actors.keys).max() ?? .partition }

    /// Copies the missing actors and partition-level items from a finished salvage.
    mutating func fill(from other: PartitionSalvage, as quality: Quality) throws {
        let fate: PartitionLosses.Fate? =
            switch quality {
            case .exact: nil
            case .doubtful: .doubtful
            case .older: .restored
            }
        destroyed.formUnion(other.destroyed)
        let takesItems: Bool = gaps.affectsPartition && !other.damage.affectsPartition
        try copyActors(
            in: gaps, from: RawStateStore(path: other.path), as: fate, includesPartition: takesItems)
        gaps = gaps.intersection(other.damage)
        if quality == .exact {
            damage = gaps
        } else {
            damage.actors.merge(gaps.actors) { known, _ in known }
        }
    }

    func wakeAffectedRuns() throws {
        for id in target.addresses.keys where damage.affectsPartition || fates[id] != nil {
            try target.wakeUnfinishedRun(of: id)
        }
    }

    func finish(at end: LogEnd) throws { try target.finish(at: end) }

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

    private mutating func copyActors(
        in wanted: RebuiltStore.Damage, from source: RawStateStore, as fate: PartitionLosses.Fate?,
        includesPartition: Bool
    ) throws {
        let present = Set(target.addresses.keys)
        _ = try target.copy(from: source, includesPartition: includesPartition) { id, address in
            let hasSameName: Bool = wanted.actors[id].map { $0 == address } ?? true
            return wanted.affects(id) && hasSameName && !destroyed.contains(id)
        }
        for id in target.addresses.keys where !present.contains(id) { fates[id] = fate }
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

    /// - Parameter isCurrent: whether the salvage has reached the last acknowledged record.
    func losses(isCurrent: Bool) -> PartitionLosses {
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
