import ApusBase

/// Reads one actor's published blobs from a backup's state store. Blobs are not part of an `ActorImage`,
/// because an image must fit in memory.
package struct BackupBlobs {
    package let records: [BlobRecord]
    private let file: StateFile
    private let actor: ActorID

    package init(of actor: ActorID, inTables path: String) throws {
        let prefix = BlobRecord.Prefix.published
        file = try StateFile(path: path, what: path, isImmutable: true)
        self.actor = actor
        records = try file.items(from: prefix.itemID(""), through: prefix.lastID, of: actor, space: .blob)
            .map { try BlobRecord.decode($0.body) }
    }

    /// Reads up to `count` bytes of a blob. `offset` must be a multiple of the chunk size.
    package func bytes(of record: BlobRecord, from offset: Int, count: Int) throws(StoreError) -> [UInt8] {
        let chunks = try file.items(
            from: record.chunkID(at: offset), through: record.chunkID(at: offset + count - 1), of: actor,
            space: .blobChunk)
        let bytes = chunks.reduce(into: [UInt8]()) { $0 += $1.body }
        guard bytes.count == min(count, record.size - offset) else {
            throw .damaged(what: file.errorSubject, detail: "a part of blob \(record.id) is missing")
        }
        return bytes
    }
}
