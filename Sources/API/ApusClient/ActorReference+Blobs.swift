import Apus
import ApusProtocol

extension ActorReference {
    /// The actor's blobs. Transfers continue after a lost connection or a failover.
    ///
    /// ```swift
    /// let photo = try await client.album("a").blobs.store(bytes, name: "cat.png", contentType: "image/png")
    /// ```
    public var blobs: BlobStore {
        BlobStore(isBinary: false) { request, owner in
            try await withUnwrappedErrors {
                try await connection.perform(.blob(request), on: owner ?? address)
            }
        }
    }
}
