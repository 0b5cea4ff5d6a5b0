import ApusBase
import ApusWorkflowCore

/// Finds and erases the data of deleted actors in a copy of a state store, before it becomes a backup (D400).
///
/// That data is in unused bytes, in the detached databases and blobs that a node frees in the background, and
/// in the responses that tombstones keep for retried requests.
package struct DeletedData {
    /// Returns a deduplication item without its response, or nil if it has none.
    package typealias ResponseEraser = (_ id: [UInt8], _ body: [UInt8]) throws -> [UInt8]?

    /// A run record has its status in its second byte.
    private static let isTombstone: String =
        "substr(run, 2, 1) IS x'\([StoredRunStatus.destroyed.rawValue].hex)'"

    private let file: StateFile
    private let descriptor: Int32

    /// Opens a verified copy. `descriptor` is open for reading and writing.
    package init(path: String, descriptor: Int32) throws(StoreError) {
        file = try StateFile(path: path, what: path, isImmutable: true)
        self.descriptor = descriptor
    }

    /// Counts the actors that were created by a record up to `position`, and have not been deleted.
    package func actorCount(createdThrough position: UInt64) throws -> Int {
        let row: Statement = try file.connection.statement(
            "SELECT count(*) FROM actor WHERE id <= ?1 AND NOT (\(Self.isTombstone))")
        defer { row.reset() }
        try row.bind(Int64(clamping: position), at: 1)
        return try row.step() ? Int(row.integer(at: 0)) : 0
    }

    /// Returns whether `eraseRows` has any work.
    package func hasRows(_ eraseResponse: ResponseEraser) throws -> Bool {
        if try file.hasDetachedChunks() || file.detachedDatabase() != nil { return true }
        var hasResponse: Bool = false
        try Self.forEachResponseBatch(in: file) { _, items in
            hasResponse = try items.contains { try eraseResponse($0.id, $0.body) != nil }
            return !hasResponse
        }
        return hasResponse
    }

    /// Overwrites the unused bytes, and returns whether the file has changed.
    package func eraseUnusedBytes() throws -> Bool {
        try PageScrubber.scrub(descriptor, readBy: file.connection, hasChecksums: file.hasChecksums)
    }

    /// Deletes the detached data and the responses of tombstones from a copy that is not open.
    /// - Returns: The new size of the file.
    package static func eraseRows(in path: String, _ eraseResponse: ResponseEraser) throws -> Int {
        defer { try? StoreFile.remove(path + "-wal") }
        let file = try StateFile(path: path, what: path)
        try file.connection.execute("PRAGMA synchronous=OFF; PRAGMA cache_size=-16384")
        while try file.hasDetachedChunks() { try file.deleteDetachedChunks() }
        while let database = try file.detachedDatabase() { try file.deleteDetachedPages(of: database) }
        try file.connection.execute("BEGIN")
        let update: Statement = try file.connection.statement(
            "UPDATE item SET body = ?4 WHERE actor = ?1 AND space = ?2 AND id = ?3")
        try forEachResponseBatch(in: file) { actor, items in
            for item in items {
                guard let erased = try eraseResponse(item.id, item.body) else { continue }
                try update.bind(Int64(bitPattern: actor.rawValue), at: 1)
                try update.bind(Int64(ItemSpace.deduplication.rawValue), at: 2)
                try update.bind(copying: item.id, at: 3)
                try update.bind(copying: erased, at: 4)
                try update.run()
            }
            return true
        }
        try file.connection.execute("COMMIT")
        try file.checkpoint(emptying: true)
        return try file.fileBytes()
    }

    /// Passes the deduplication items of the tombstones to `visit` until it returns false. They are read in
    /// batches, because the responses of one actor can exceed the memory of a node.
    private static func forEachResponseBatch(
        in file: StateFile, _ visit: (ActorID, [StoredItem]) throws -> Bool
    ) throws {
        for actor in try tombstones(in: file) {
            var nextID: [UInt8]? = []
            while let first = nextID {
                let batch: ItemBatch = try file.mappingErrors { () throws(SQLiteError) in
                    try file.itemBatch(from: first, limit: .max, of: actor, space: .deduplication)
                }
                guard try visit(actor, batch.items) else { return }
                nextID = batch.nextID
            }
        }
    }

    private static func tombstones(in file: StateFile) throws(SQLiteError) -> [ActorID] {
        let rows: Statement = try file.connection.statement("SELECT id FROM actor WHERE \(isTombstone)")
        var actors: [ActorID] = []
        while try rows.step() { actors.append(ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 0)))) }
        return actors
    }
}
