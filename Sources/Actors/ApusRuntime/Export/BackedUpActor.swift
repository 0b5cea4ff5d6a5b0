import ApusBase
import ApusProtocol
import ApusStorage

/// One actor in a backup. It returns the same documents as a node, and needs none of the application's code.
package struct BackedUpActor: Sendable {
    private let actor: StoredActor
    private let storage: StoredItems

    package var address: ActorAddress { actor.address }

    init(_ actor: StoredActor, in file: StateStoreCopy, of cluster: ClusterID) throws {
        let store = try ReplayCheckStore(cluster: cluster)
        store.serve(actor, file.reader(of: actor.id), in: Epoch(rawValue: 1))
        self.actor = actor
        storage = StoredItems(store: store, actor: actor.id, partition: PartitionID(0))
    }

    /// The actor's entry in a list.
    package func description(fields: Set<String>) throws -> Payload {
        let document = try ActorDocument(actor, in: storage.partition, storage.store, parking: nil)
        return ActorFilter.project(Payload(encoding: document), to: fields)
    }

    /// Runs read-only SQL, or returns nil if the actor has no database.
    package func query(_ sql: String, at now: Timestamp) throws -> DatabaseDocuments.Result? {
        let database = try StoredDatabase(storage, of: address)
        return database.isEmpty ? nil : try database.read(SQL(text: sql), at: now)
    }

    package func databaseChunk(at offset: Int) throws -> DatabaseDocuments.Chunk {
        try StoredDatabase(storage, of: address).chunk(
            at: DatabaseDocuments.ChunkRequest(offset: offset), version: "backup")
    }

    /// Returns the output of `ExportContents`.
    package func contents(after cursor: String?) throws -> Payload {
        try ActorContents.page(of: address, in: storage, after: cursor)
    }

    /// Returns the chunk of a blob that starts at `offset`.
    package func blobChunk(of id: String, at offset: Int) throws -> [UInt8] {
        guard let record = try storage.blobRecord(id),
            let bytes = try storage.item(record.chunkID(at: offset), in: .blobChunk)
        else { throw ActorError.noBlob(id) }
        return bytes
    }
}

extension StateStoreCopy {
    func reader(of actor: ActorID) -> ReplayCheckStore.ItemReader {
        { [self] space, first, end throws(StoreError) in
            switch end {
            case .count(let count): try items(of: actor, space: space, from: first, limit: count)
            case .through(let last): try items(of: actor, space: space, from: first, through: last)
            }
        }
    }
}
