import ApusBase
import ApusWorkflowCore

/// A new state store that is assembled actor by actor, from other stores and from journal records.
final class RebuiltStore {
    /// The actors that a `copy` could not read completely.
    struct Damage {
        /// The actors that lack rows, or may lack some.
        var actors: [ActorID: ActorAddress] = [:]
        /// The IDs of the actors that may be missing together with their names.
        var unnamedIDs: RawTrees.Gaps = []
        /// Whether partition-level items may be missing.
        var affectsPartition: Bool = false

        func affects(_ id: ActorID) -> Bool { actors[id] != nil || unnamedIDs.covers(id.column) }

        var isEmpty: Bool { actors.isEmpty && unnamedIDs.isEmpty && !affectsPartition }

        /// Returns the damage that remains if each of two copies fills the gaps of the other.
        func intersection(_ other: Damage) -> Damage {
            var common = Damage(affectsPartition: affectsPartition && other.affectsPartition)
            let named = actors.merging(other.actors) { own, _ in own }
            common.actors = named.filter { affects($0.key) && other.affects($0.key) }
            common.unnamedIDs = unnamedIDs.flatMap { own in
                other.unnamedIDs.filter { $0.overlaps(own) }.map { $0.clamped(to: own) }
            }
            return common
        }
    }

    private(set) var addresses: [ActorID: ActorAddress] = [:]
    private var ids: [ActorAddress: ActorID] = [:]
    private let file: StateFile
    private let version: FormatVersion

    init(path: String, version: FormatVersion) throws {
        try StoreFile.replace(
            path, with: StateFile.template(scratch: path, hasChecksums: version >= .v6))
        file = try StateFile(path: path, what: path)
        self.version = version
        try file.raiseVersion(to: Int(version.rawValue))
        // Staging syncs the file.
        try file.connection.execute("PRAGMA synchronous=OFF; PRAGMA cache_size=-16384; BEGIN")
    }

    func contains(_ address: ActorAddress) -> Bool { ids[address] != nil }

    /// Whether a node could load the actor's state.
    func canLoad(_ id: ActorID) throws(StoreError) -> Bool {
        do { return try file.actor(id) != nil } catch {
            guard case .damaged = error else { throw error }
            return false
        }
    }

    /// Schedules a run to wake at once, because the claim that would have woken it may no longer exist.
    func wakeUnfinishedRun(of id: ActorID) throws {
        guard let stored = try file.actor(id)?.run, let run = try? RunRecord.decode(stored),
            !run.status.hasEnded
        else { return }
        let change = TurnCoalescer.Change(id: id)
        change.wakeTime = 0
        try file.write([change])
    }

    /// Deletes an actor, or the partition-level items.
    func remove(_ id: ActorID) throws {
        let deletion = TurnCoalescer.Change(id: id)
        deletion.isDestroyed = true
        try file.write([deletion])
        if let address = addresses.removeValue(forKey: id) { ids[address] = nil }
    }

    /// Builds the search index, and writes everything to the database file.
    func finish(at end: LogEnd) throws {
        if version >= .v3 { try SearchTable(file.connection).build() }
        try file.mappingErrors { () throws(SQLiteError) in try file.write(end) }
        try file.connection.execute("COMMIT")
        try file.checkpoint(emptying: true)
    }

    // MARK: Applying records

    /// Applies one actor's change. A new actor replaces an older one at its address.
    /// - Returns: false if the change does not match the actor's database. It then has no effect.
    func apply(_ change: TurnCoalescer.Change) throws -> Bool {
        if change.isDestroyed {
            try remove(change.id)
            return true
        }
        do { try file.expandPageOperations(change) } catch {
            guard case .damaged = error else { throw error }
            return false
        }
        if let address = change.creation?.address {
            if let older = ids[address] { try remove(older) }
            register(change.id, at: address)
        }
        try file.write([change])
        return true
    }

    private func register(_ id: ActorID, at address: ActorAddress) {
        addresses[id] = address
        ids[address] = id
    }

    // MARK: Copying rows

    /// Copies the readable rows of the wanted actors, unless their ID or address is taken.
    /// - Parameters:
    ///   - includesPartition: whether to copy the partition-level items too.
    ///   - isWanted: selects an actor by its ID and its address.
    func copy(
        from source: RawStateStore, includesPartition: Bool, where isWanted: (ActorID, ActorAddress) -> Bool
    ) throws -> Damage {
        var copied: Set<ActorID> = []
        let rowGaps = try source.forEachRow(of: .actor) { row in
            let id = ActorID(column: row.key)
            guard row.key > 0, let address = row.address(at: 1), isWanted(id, address), addresses[id] == nil,
                !contains(address)
            else { return }
            try insertActor(row, at: address)
            copied.insert(id)
        }
        var damage = Damage()
        let nameGaps = try source.forEachRow(of: .actorNames) { row in
            guard let id = row.integer(2).map(ActorID.init(column:)), let address = row.address(at: 0) else {
                return
            }
            if isWanted(id, address), !copied.contains(id) { damage.actors[id] = address }
        }
        if !nameGaps.isEmpty { damage.unnamedIDs = rowGaps }

        var gaps = try copyItems(from: source, of: includesPartition ? copied.union([.partition]) : copied)
        damage.affectsPartition = gaps.covers(ActorID.partition.column)
        gaps += try copyDatabases(from: source, of: copied)
        for id in copied where gaps.covers(id.column) { damage.actors[id] = addresses[id] }
        return damage
    }

    private func insertActor(_ row: RawRow, at address: ActorAddress) throws {
        let creation = TurnCoalescer.Change(id: ActorID(column: row.key))
        creation.creation = (address, UInt64(clamping: row.integer(3) ?? 0))
        creation.wakeTime = .some(row.integer(4).map { UInt64(clamping: $0) })
        creation.run = row.bytes(5)
        creation.state = row.bytes(6)
        creation.input = row.bytes(7)
        try file.write([creation])
        register(creation.id, at: address)
    }

    /// Copies items of all spaces, and the contents of blobs. Returns the actors that may lack some.
    private func copyItems(from source: RawStateStore, of actors: Set<ActorID>) throws -> RawTrees.Gaps {
        let insert = try file.connection.statement("INSERT OR IGNORE INTO item VALUES(?1, ?2, ?3, ?4)")
        var chunks: [Int64: (actor: Int64, id: [UInt8])] = [:]
        let gaps = try source.forEachRow(of: .item) { row in
            guard actors.contains(ActorID(column: row.key)), let space = row.integer(1),
                let id = row.bytes(2),
                let body = row.bytes(3)
            else { return }
            if space == ItemSpace.blobChunk.rawValue {
                if let rowID = row.text(3).flatMap({ Int64($0) }) { chunks[rowID] = (row.key, id) }
                return
            }
            try insert.bind(row.key, at: 1)
            try insert.bind(space, at: 2)
            try insert.bind(copying: id, at: 3)
            try insert.bind(copying: body, at: 4)
            try insert.run()
        }
        try source.forEachRow(of: .chunk) { row in
            guard let body = row.bytes(1), let chunk = chunks.removeValue(forKey: row.key) else { return }
            try file.writeChunk(chunk.id, body, of: chunk.actor)
        }
        return gaps + Set(chunks.values.map(\.actor)).map { $0...$0 }
    }

    /// Copies the actors' databases. Returns the actors that may lack pages.
    private func copyDatabases(from source: RawStateStore, of actors: Set<ActorID>) throws -> RawTrees.Gaps {
        var owners: [Int64: Int64] = [:]
        let rowGaps = try source.forEachRow(of: .database) { row in
            guard actors.contains(ActorID(column: row.key)), let number = row.integer(1),
                let pageCount = row.integer(2).flatMap({ UInt32(exactly: $0) })
            else { return }
            owners[number] = row.key
            try file.writePage(PageItems.countID, PageItems.id(of: pageCount), of: row.key)
        }
        var incomplete: RawTrees.Gaps = []
        let indexGaps = try source.forEachRow(of: .databaseOwners) { row in
            if let actor = row.integer(1), owners[row.key] != actor { incomplete.append(actor...actor) }
        }
        if !indexGaps.isEmpty { incomplete += rowGaps }
        let pageGaps = try source.forEachRow(of: .page) { row in
            guard let actor = owners[row.key >> 32], let body = row.bytes(1) else { return }
            try file.writePage(PageItems.id(of: UInt32(truncatingIfNeeded: row.key)), body, of: actor)
        }
        let numbers: RawTrees.Gaps = pageGaps.map { ($0.lowerBound >> 32)...($0.upperBound >> 32) }
        return incomplete + owners.filter { numbers.covers($0.key) }.map { $0.value...$0.value }
    }
}

extension ActorID {
    init(column: Int64) { self.init(rawValue: UInt64(bitPattern: column)) }

    /// The value in a state store's tables.
    var column: Int64 { Int64(bitPattern: rawValue) }
}

extension RawRow {
    /// Reads a kind and a key from two adjacent columns.
    func address(at column: Int) -> ActorAddress? {
        guard let name = text(column), let kind = try? ActorKind(name),
            let key = bytes(column + 1).flatMap(KeyCoding.decode)
        else { return nil }
        return ActorAddress(kind: kind, key: key)
    }
}
