/// The stored metadata of a blob, in the item space `.blob`. The content is stored separately, in
/// `.blobChunk`.
///
/// Published and pending blobs have different item ID prefixes, so that an activating actor can load just its
/// pending blobs.
package struct BlobRecord: Hashable, Sendable {
    package enum Stage: UInt8, Sendable {
        /// The upload is in progress, so the content is incomplete.
        case uploading
        /// The content is complete. The blob is published once the step result, stream value or message
        /// that refers to it is stored.
        case held
        case published
    }

    /// The first byte of the item ID under which a record is stored.
    package enum Prefix: UInt8, Sendable {
        case published, pending
        /// A copy of a published record, keyed by its fingerprint so that a retried upload can find it.
        case fingerprint

        package func itemID(_ suffix: String) -> [UInt8] { [rawValue] + suffix.utf8 }
        package var lastID: [UInt8] { [rawValue, 0xFF] }
    }

    /// The size of every chunk except the last.
    package static let chunkBytes: Int = 256 << 10

    package var id: String
    package var name: String?
    package var contentType: String
    package var size: Int = 0
    package var stage: Stage = .uploading
    /// The step attempt or webhook delivery whose outcome determines whether the blob is published.
    /// A published blob has a holder only if a stream value has published it.
    package var holder: String?
    /// The time at which a pending blob is deleted. If nil, the actor's next activation deletes the blob.
    package var expiresAt: UInt64?
    /// A hash of the upload request and its content. A retried upload uses it to find the existing blob.
    package var fingerprint: UInt64?

    package init(id: String, name: String?, contentType: String) {
        self.id = id
        self.name = name
        self.contentType = contentType
    }

    package func reference(in address: ActorAddress) -> Blob {
        Blob(
            id: id, kind: address.kind.name, key: address.key.parts, size: size, name: name,
            contentType: contentType)
    }

    /// The identifiers of the items that store this record.
    package var itemIDs: [[UInt8]] {
        guard stage == .published else { return [Prefix.pending.itemID(id)] }
        return [Prefix.published.itemID(id)]
            + (fingerprint.map { [Prefix.fingerprint.itemID("\($0)")] } ?? [])
    }

    /// Returns the item ID of the chunk that contains the byte at `offset`.
    package func chunkID(at offset: Int) -> [UInt8] {
        Array(id.utf8) + TurnOperation.itemID(UInt64(offset / Self.chunkBytes))
    }

    /// Adds `bytes` to the content, and returns the operations that store the new chunks. The current `size`
    /// must be a multiple of `chunkBytes`.
    package mutating func append(_ bytes: ArraySlice<UInt8>) -> [TurnOperation] {
        let chunks = stride(from: 0, to: bytes.count, by: Self.chunkBytes).map { start -> TurnOperation in
            .put(
                .blobChunk, id: chunkID(at: size + start),
                Array(bytes.dropFirst(start).prefix(Self.chunkBytes)))
        }
        size += bytes.count
        return chunks
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: 1)
        writer.string(id)
        writer.optional(name) { $0.string($1) }
        writer.string(contentType)
        writer.varint(size)
        writer.byte(stage.rawValue)
        writer.optional(holder) { $0.string($1) }
        for number in [expiresAt, fingerprint] { writer.optional(number) { $0.varint($1) } }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> BlobRecord {
        var reader = try ByteReader(versioned: bytes, "blob record", newest: 1)
        var record = BlobRecord(
            id: try reader.string(), name: try reader.bool() ? try reader.string() : nil,
            contentType: try reader.string())
        record.size = try reader.count("the bytes of a blob", limit: Blob.bytesMax)
        let stage: Stage = try reader.tag("blob stage")
        record.stage = stage
        record.holder = try reader.bool() ? try reader.string() : nil
        record.expiresAt = try reader.bool() ? try reader.varint() : nil
        record.fingerprint = try reader.bool() ? try reader.varint() : nil
        try reader.finish()
        return record
    }
}
