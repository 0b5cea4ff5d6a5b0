import ApusBase
import ApusStorage

/// The database of an actor that is not in memory. The caller ensures that the stored pages do not change.
package struct StoredDatabase {
    private let pages: CommittedPages
    private let address: ActorAddress

    package init(_ storage: any ActorStorage, of address: ActorAddress) throws {
        pages = try CommittedPages(storage)
        self.address = address
    }

    package var isEmpty: Bool { pages.pageCount() == 0 }

    /// Runs a client's read-only SQL within the limits that protect a node.
    package func readIsolated(
        _ sql: SQL, about actor: ActorRow?, at now: Timestamp, isSimulated: Bool
    ) throws -> DatabaseDocuments.Result {
        var limits = DatabaseLimits()
        if isSimulated { limits.statementTimeout = nil }
        return try withDatabase(limits, at: now) { try $0.readIsolated(sql, about: actor) }
    }

    /// Runs read-only SQL on the calling thread, without a time limit.
    func read(_ sql: SQL, about actor: ActorRow?, at now: Timestamp) throws -> DatabaseDocuments.Result {
        var limits = DatabaseLimits()
        limits.statementTimeout = nil
        return try withDatabase(limits, at: now) { try $0.runScript(sql, about: actor) }
    }

    /// Reads a chunk of the file. The chunk is empty if the earlier chunks belong to another version.
    package func chunk(
        at place: DatabaseDocuments.ChunkRequest, version: String
    ) throws -> DatabaseDocuments.Chunk {
        let size: Int = Int(pages.pageCount()) * PageDelta.pageBytes
        guard place.version == nil || place.version == version else {
            return DatabaseDocuments.Chunk(offset: place.offset, size: size, version: version, bytes: [])
        }
        var chunk: DatabaseDocuments.Chunk = try ActorDatabase(source: pages).readChunk(
            at: DatabaseDocuments.ChunkRequest(offset: place.offset))
        chunk.version = version
        return chunk
    }

    private func withDatabase<Value>(
        _ limits: DatabaseLimits, at now: Timestamp, _ body: (ActorDatabase) throws -> Value
    ) rethrows -> Value {
        let database = ActorDatabase(source: pages, limits: limits)
        defer { database.close() }
        // A query stores nothing, so its random values need not be secret. They must differ between actors.
        let seed: UInt64 = now.rawValue ^ XXH64.hash(Array(address.description.utf8))
        database.begin(.read, at: TransactionContext(microseconds: now.rawValue, seed: seed))
        return try body(database)
    }
}

extension CommittedPages {
    package convenience init(_ storage: any ActorStorage) throws {
        try self.init { try storage.item($0, in: .page) }
    }
}
