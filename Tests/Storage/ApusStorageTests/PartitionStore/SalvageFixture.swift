import ApusBase
import Foundation
import Testing

@testable import ApusStorage

/// A single node's data directory with random actors, and the data that it has acknowledged.
final class SalvageFixture {
    /// Everything that is stored for one actor.
    struct Image: Equatable {
        var actor: StoredActor
        var items: [[StoredItem]]
    }

    struct Contents {
        var actors: [ActorAddress: Image] = [:]
        var inbox: [StoredItem] = []
    }

    static let partition: PartitionID = PartitionID(0)
    static let stateStore: String = "parts/0000/state.db"

    let scratch: Scratch = Scratch()
    private(set) var acknowledged: Contents = Contents()
    private(set) var records: [SealedRecord] = []
    private var random: SplitMix64
    private var log: LogMaker = LogMaker(0)
    private var ids: [Int: UInt64] = [:]
    private var databasePages: [UInt64: [UInt8]] = [:]

    /// Writes the directory `node`, and a backup from before its last changes.
    /// - Parameters:
    ///   - crashes: whether the last records stay unapplied.
    ///   - trims: whether the journal deletes its older rows.
    init(seed: UInt64, crashes: Bool, trims: Bool = true, version: FormatVersion = .current) throws {
        random = SplitMix64(seed: seed)
        var configuration = StoreConfiguration.test(scratch.subpath("node"), partitions: 1)
        configuration.isStepped = true
        configuration.formatVersion = version
        configuration.clock = { .zero }
        if trims { configuration.journalBytesMax = 96 << 10 }
        let store = try PartitionStore.open(configuration)
        try IdentityCopy.save(store.identity, in: configuration.directory)
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Issue.record($0) })
        for round in 0..<40 {
            let batch: [SealedRecord] = (0..<(round < 36 ? 10 : 2)).map { _ in randomRecord() }
            records += batch
            store.append(batch)
            while store.stepJournal() {}
            if crashes, round >= 38 { continue }
            store.requestApply([Self.partition])
            if round < 36 { store.applier.requestCheckpoint([Self.partition]) }
            while store.stepApplier(isRound: false) {}
            if round == 20 { try saveBackup(of: store) }
        }
        if crashes { store.abandon() } else { try store.close() }

        configuration.directory = scratch.copy("node", to: "reference")
        try PartitionStore.open(configuration).close()
        acknowledged = try Self.contents(of: configuration.directory + "/" + Self.stateStore)
    }

    private func saveBackup(of store: PartitionStore) throws {
        let path: String = scratch.copy("node/parts/0000", to: "snapshot") + "/state.db"
        try StateFile(path: path, what: path).checkpoint(emptying: true)
        let origin = StagedBackup.Origin(cluster: store.identity.cluster, ring: store.identity.ring)
        try StagedBackup(directory: scratch.subpath("backup")).stage(origin, [Self.partition: path])
    }

    private func bytes(upTo count: Int) -> [UInt8] {
        Array(repeating: .random(in: 1...255, using: &random), count: .random(in: 1...count, using: &random))
    }

    private func randomRecord() -> SealedRecord {
        let key: Int = .random(in: 0..<150, using: &random)
        let existing: UInt64? = ids[key]
        if existing != nil, random.next() % 12 == 0 {
            ids[key] = nil
            return log.turn(existing, .destroy)
        }
        let id: UInt64 = existing ?? log.end.position.next.rawValue
        ids[key] = id
        var operations: [TurnOperation] = existing == nil ? [.create(address("A", "k\(key)"), time: id)] : []
        operations.append(.set(.state, bytes(upTo: 600)))
        let itemID: [UInt8] = TurnOperation.itemID(random.next() % 4)
        switch random.next() % 10 {
        case 0: operations += [.wake(at: id), .set(.input, bytes(upTo: 9_000))]
        case 1: operations.append(.put(.blobChunk, id: itemID, bytes(upTo: 6_000)))
        case 2: operations.append(changeDatabase(of: id))
        case 3: operations.append(.ofPartition(.put(.inbox, id: itemID, bytes(upTo: 9))))
        case 4: operations.append(.put(.event, id: itemID, bytes(upTo: 3_000)))
        case 5: operations.append(.delete(.history, id: itemID))
        default: operations.append(.put(.history, id: itemID, bytes(upTo: 400)))
        }
        return log.turn(existing, operations)
    }

    private func changeDatabase(of id: UInt64) -> TurnOperation {
        let old: [UInt8]? = databasePages[id]
        var new: [UInt8] = old ?? PageChange.zeros
        new[.random(in: 0..<4_096, using: &random)] ^= 0x55
        databasePages[id] = new
        let change: PageChange? = PageChange(page: 1, from: old ?? PageChange.zeros, to: new)
        let commit = DatabaseChange(
            pagesBefore: old == nil ? 0 : 1, pagesAfter: 1, changes: change.map { [$0] } ?? [])
        return .changeDatabase(commit.encoded())
    }

    /// Reads a state store with SQLite, after verifying it.
    static func contents(of path: String) throws -> Contents {
        guard StoreFile.exists(path) else { return Contents() }
        let file = try StateFile(path: path, what: path)
        try file.checkIntegrity()
        let version: Int = try StateFile.version(of: file.connection, what: path)
        if version >= FormatVersion.v3.rawValue { #expect(try file.searchTable() != nil) }
        var contents = Contents(inbox: try file.items(of: .partition, space: .inbox))
        for actor in try file.actors(kind: nil, limit: 999, after: nil) {
            let items = try [ItemSpace.history, .event, .blobChunk, .page].map {
                try file.items(of: actor.id, space: $0)
            }
            contents.actors[actor.address] = Image(actor: actor, items: items)
        }
        return contents
    }

    /// Returns the offset of a tree's root page in the state store, after moving all pages into that file.
    func rootOffset(of name: String) throws -> Int {
        let path: String = scratch.subpath("node/" + Self.stateStore)
        let file = try StateFile(path: path, what: path)
        try file.checkpoint(emptying: true)
        let root = try file.connection.integer("SELECT rootpage FROM sqlite_schema WHERE name = '\(name)'")
        return (Int(root ?? 1) - 1) * 4_096
    }

    /// Damages a file in a copy of the directory, and salvages that copy. Nil deletes the file.
    func salvage(
        damaging name: String, usesBackup: Bool = false, keepsDoubtful: Bool = false,
        _ damage: ([UInt8]) -> [UInt8]?
    ) throws -> (contents: Contents, losses: PartitionLosses) {
        let directory: String = scratch.copy("node", to: "damaged")
        let path: String = directory + "/" + name
        let damaged: [UInt8]? = damage(try StoreFile.read(path) ?? [])
        try StoreFile.remove(path)
        if let damaged { try Data(damaged).write(to: URL(filePath: path)) }

        let identity: StoreIdentity = try #require(try IdentityCopy.recover(in: directory))
        #expect(try identity.ring == PartitionStore.storedIdentity(in: scratch.subpath("node"))?.ring)
        let target: String = scratch.subpath("salvaged.db")
        let losses: PartitionLosses = try RecoveryFixture.salvage(
            directory, backup: usesBackup ? scratch.subpath("backup") : nil, into: target,
            keepsDoubtful: keepsDoubtful)
        let isUnchanged: Bool = try StoreFile.read(path) == damaged
        #expect(isUnchanged)
        return (try Self.contents(of: target), losses)
    }

    /// Checks D107, and that no actor appears unannounced.
    func expectIntactOrNamed(_ result: (contents: Contents, losses: PartitionLosses), _ comment: Comment) {
        let losses: PartitionLosses = result.losses
        for address in Set(acknowledged.actors.keys).union(result.contents.actors.keys) {
            let salvaged: Image? = result.contents.actors[address]
            if let fate = losses.actors[address] {
                #expect((salvaged == nil) == (fate == .lost), "\(address): \(comment)")
            } else {
                let isIntact: Bool = salvaged == acknowledged.actors[address]
                #expect(isIntact || salvaged == nil && losses.mayLackUnnamedActors, "\(address): \(comment)")
            }
        }
        let hasInbox: Bool = result.contents.inbox == acknowledged.inbox
        #expect(hasInbox || losses.lacksPartitionItems || losses.mayLackUnnamedActors, comment)
    }
}
