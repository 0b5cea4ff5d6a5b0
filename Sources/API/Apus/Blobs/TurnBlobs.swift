import ApusBase
import ApusProtocol

/// Looks up an actor's blob metadata for a turn. It can be called from any thread.
package protocol BlobSource: Sendable {
    func record(of id: String) throws -> BlobRecord?
}

/// A turn's change to the actor's blobs.
package enum BlobChange: Sendable {
    case store(BlobContent)
    case delete(BlobRecord)
}

/// The blobs of an actor during a turn. Changes commit together with the turn.
public struct TurnBlobs: Sendable {
    fileprivate let kind: String
    fileprivate let key: ActorKey
    fileprivate let source: any BlobSource
    fileprivate var changes: [BlobChange]
    fileprivate var error: (any Error)?

    /// Stores bytes as a new blob. A turn can write 15 MiB in total; store larger content in a step.
    public mutating func store(
        _ bytes: some Collection<UInt8>, name: String? = nil, contentType: String? = nil
    ) -> Blob {
        let blob = Blob(
            id: Blob.randomID(), kind: kind, key: key.parts, size: bytes.count, name: name,
            contentType: contentType)
        changes.append(.store((blob, Array(bytes))))
        return blob
    }

    /// Returns the stored metadata of one of the actor's blobs. Use it to verify a `Blob` that a client sent.
    /// - Throws: `blob.not_found` unless the actor has a complete blob with this identifier.
    public func get(_ id: String) throws -> Blob {
        for change in changes {
            if case .store(let content) = change, content.blob.id == id { return content.blob }
            if case .delete(let record) = change, record.id == id { throw ActorError.noBlob(id) }
        }
        guard let record = try source.record(of: id), record.stage != .uploading else {
            throw ActorError.noBlob(id)
        }
        return record.reference(in: ActorAddress(kind: try ActorKind(kind), key: key))
    }

    /// Deletes a blob of this actor, if it exists.
    public mutating func delete(_ blob: Blob) {
        changes.removeAll {
            guard case .store(let content) = $0 else { return false }
            return content.blob.id == blob.id
        }
        do {
            if let record = try source.record(of: blob.id) { changes.append(.delete(record)) }
        } catch { self.error = error }
    }
}

extension Turn {
    /// The actor's blobs.
    ///
    /// ```swift
    /// turn.state.receipt = turn.blobs.store(text.utf8, name: "receipt.txt", contentType: "text/plain")
    /// ```
    public var blobs: TurnBlobs {
        get {
            TurnBlobs(
                kind: instance.kind.name, key: key, source: instance.blobs, changes: effects.blobs,
                error: deferredError)
        }
        set {
            effects.blobs = newValue.changes
            deferredError = newValue.error
        }
    }
}
