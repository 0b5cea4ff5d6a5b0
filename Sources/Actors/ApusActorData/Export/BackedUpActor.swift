import ApusBase
import ApusProtocol
import ApusStorage

/// One actor in a backup. It returns the same documents as a node, and needs none of the application's code.
package struct BackedUpActor: Sendable {
    private let actor: StoredActor
    private let cluster: ClusterID
    private let storage: BackedUpItems

    package var address: ActorAddress { actor.address }

    init(_ actor: StoredActor, in file: StateStoreCopy, of cluster: ClusterID) {
        self.actor = actor
        self.cluster = cluster
        storage = BackedUpItems(file: file, actor: actor.id)
    }

    /// The actor's entry in a list.
    package func description(fields: Set<String>) throws -> Payload {
        let document = try ActorDocument(actor, in: storage, parking: nil)
        return ActorFilter.project(Payload(encoding: document), to: fields)
    }

    /// Runs read-only SQL, or returns nil if the actor has no database and the SQL does not read its state.
    package func query(_ sql: String, at now: Timestamp) throws -> DatabaseDocuments.Result? {
        let database = try StoredDatabase(storage, of: address)
        let row: ActorRow? = ActorRow.isNamed(in: sql) ? try ActorRow(actor, parking: nil) : nil
        if database.isEmpty, row == nil { return nil }
        return try database.read(SQL(text: sql), about: row, at: now)
    }

    package func databaseChunk(at offset: Int) throws -> DatabaseDocuments.Chunk {
        try StoredDatabase(storage, of: address).chunk(
            at: DatabaseDocuments.ChunkRequest(offset: offset), version: "backup")
    }

    /// Returns the output of `ExportContents`.
    package func contents(after cursor: String?) throws -> Payload {
        try ActorContents.page(of: actor, in: storage, cluster: cluster, after: cursor)
    }

    /// Returns the chunk of a blob that starts at `offset`.
    package func blobChunk(of id: String, at offset: Int) throws -> [UInt8] {
        guard let record = try storage.blobRecord(id),
            let bytes = try storage.item(record.chunkID(at: offset), in: .blobChunk)
        else { throw ActorError.noBlob(id) }
        return bytes
    }
}

/// One actor's items in a copy of a state store.
private struct BackedUpItems: ActorStorage {
    let file: StateStoreCopy
    let actor: ActorID

    func item(_ id: [UInt8], in space: ItemSpace) throws -> [UInt8]? {
        try items(from: id, through: id, in: space).first?.body
    }

    func items(from first: [UInt8], through last: [UInt8], in space: ItemSpace) throws -> [StoredItem] {
        try file.items(of: actor, space: space, from: first, through: last)
    }

    func items(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> [StoredItem] {
        try file.items(of: actor, space: space, from: id, limit: limit)
    }
}

extension BackedUpItems {
    /// The number of items in one read. Each can have several MiB.
    private static let itemsPerPage: Int = 16

    func itemBatch(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> ItemBatch {
        let count: Int = min(limit, Self.itemsPerPage)
        let found: [StoredItem] = try items(from: id, limit: count, in: space)
        return ItemBatch(found, isFull: found.count == count)
    }
}
