import ApusBase

/// Collects the blobs that commit together with a webhook's message.
public struct WebhookBlobs: Sendable {
    /// The kind whose webhook handler is running.
    @TaskLocal static var kind: String = ""

    let key: [String]
    var contents: [BlobContent] = []

    /// Stores bytes as a blob in the actor that receives the message. Include the returned `Blob` in the
    /// message body.
    public mutating func store(
        _ bytes: some Collection<UInt8>, name: String? = nil, contentType: String? = nil
    ) -> Blob {
        let blob = Blob(
            id: Blob.randomID(), kind: Self.kind, key: key, size: bytes.count, name: name,
            contentType: contentType)
        contents.append((blob, Array(bytes)))
        return blob
    }
}

extension WebhookMessage {
    /// Creates a message that refers to new blobs. A repeated event stores neither the message nor the blobs.
    ///
    /// ```swift
    /// WebhookMessage(key: [mail.thread], eventID: mail.id) { blobs in
    ///     Mail(text: mail.text, files: mail.files.map { blobs.store($0.content, name: $0.name) })
    /// }
    /// ```
    public init(
        key: some ActorKeyConvertible, eventID: String, _ makeBody: (inout WebhookBlobs) throws -> Body
    ) rethrows {
        var blobs = WebhookBlobs(key: key.keyParts)
        self.init(try makeBody(&blobs), key: key, eventID: eventID)
        self.blobs = blobs.contents
    }
}
