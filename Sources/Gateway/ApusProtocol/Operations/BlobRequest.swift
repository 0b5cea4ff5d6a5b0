import ApusBase

/// An operation on an actor's blobs. All operations are idempotent, so a transfer can continue after a
/// failover.
package enum BlobRequest: Hashable, Sendable {
    /// Appends a part to an upload. The reply is the offset of the next part or, after the last part, the
    /// completed `Blob`.
    case write(BlobWrite)
    /// Deletes the data of an upload. Has no effect if the blob is already published.
    case abort(id: String)
    case get(id: String)
    /// Reads a chunk of the blob, starting at `offset`. If `isBinary` is true, the reply is raw bytes instead
    /// of JSON. Only nodes use binary replies.
    case read(id: String, offset: Int, isBinary: Bool)
    case list(after: String)
    case delete(id: String)

    private static let exampleID: String = #""id":"0123456789abcdef0123456789abcdef""#
    private static let exampleWrite: String =
        #"{\#(exampleID),"offset":0,"bytes":"aGk=","size":2,"name":"a.txt","contentType":"text/plain"}"#

    static let definitions: [OperationDefinition] = [
        .init(
            "blob-write", nil, "Upload a part of a blob", example: exampleWrite, scope: .call,
            activation: .creates, repetition: .idempotent, needsCode: true, label: "upload"
        ) { .blob(.write(try BlobWrite($0, from: .client))) },
        .init(
            "blob-restore", nil, "Upload a part of a blob from a backup", example: exampleWrite,
            scope: .operate, activation: .wakes, repetition: .idempotent, label: "restore blob"
        ) { .blob(.write(try BlobWrite($0, from: .trusted))) },
        .init(
            "blob-abort", nil, "Delete an incomplete upload", example: "{\(exampleID)}", scope: .call,
            activation: .wakes, repetition: .idempotent, label: "upload"
        ) { .blob(.abort(id: try $0.name("id", of: "a blob"))) },
        .init(
            "blob-get", nil, "Describe a blob", example: "{\(exampleID)}", scope: .call, label: "download"
        ) { .blob(.get(id: try $0.name("id", of: "a blob"))) },
        .init(
            "blob-read", nil, "Download a part of a blob", example: #"{\#(exampleID),"offset":0}"#,
            scope: .call, label: "download"
        ) {
            let offset = Int(clamping: try $0.integer("offset") ?? 0)
            return .blob(.read(id: try $0.name("id", of: "a blob"), offset: offset, isBinary: false))
        },
        .init(
            "blob-list", "GET /blobs", "List the blobs", example: #"{"after":"0"}"#, reply: .verbatim
        ) { .blob(.list(after: try $0.string("after") ?? "")) },
        .init(
            "blob-delete", "DELETE /blobs/{id}", "Delete a blob", example: "{\(exampleID)}", scope: .operate,
            activation: .wakes, repetition: .idempotent, reply: .verbatim, label: "delete blob"
        ) { .blob(.delete(id: try $0.name("id", of: "a blob"))) },
    ]

    package var definition: OperationDefinition {
        let name: String =
            switch self {
            case .write(let write): write.origin == .trusted ? "restore" : "write"
            case .abort: "abort"
            case .get: "get"
            case .read: "read"
            case .list: "list"
            case .delete: "delete"
            }
        return .named(action: "apus:blob-" + name) ?? Self.definitions[0]
    }

    var document: Payload { .object(members) }

    var members: JSONMembers {
        switch self {
        case .write(let write):
            [
                "id": write.id, "offset": write.offset, "size": write.size, "name": write.name,
                "contentType": write.contentType, "bytes": Payload(base64: write.bytes).verbatim,
            ]
        case .abort(let id), .get(let id), .delete(let id): ["id": id]
        case .read(let id, let offset, _): ["id": id, "offset": offset]
        case .list(let after): ["after": after]
        }
    }
}

/// One part of an upload. A writer sends the parts in order, each after the reply to the previous one.
package struct BlobWrite: Hashable, Sendable {
    package enum Origin: Hashable, Sendable {
        /// A client's upload, which is subject to the kind's `uploadBytesMax`.
        case client
        /// An upload from an asynchronous action or a restore, which is exempt from `uploadBytesMax`.
        case trusted
        /// An upload from the step attempt that `holder` identifies. The blob is published when the step's
        /// result is recorded.
        case attempt(holder: String)
        /// An upload from the webhook delivery that `holder` identifies. The blob is published when the
        /// delivery's message is enqueued.
        case webhook(holder: String, queue: String, eventKey: String)
    }

    /// The size of the parts that nodes send.
    package static let nodePartBytes: Int = 4 * BlobRecord.chunkBytes
    /// The size of the parts that clients send. It fits a WebSocket message after base64 encoding.
    package static let clientPartBytes: Int = 2 * BlobRecord.chunkBytes

    package var id: String
    package var name: String?
    package var contentType: String?
    package var origin: Origin
    package var offset: Int = 0
    package var bytes: [UInt8] = []
    /// The size of the whole blob, if it is known. The part that reaches this size completes the blob.
    package var size: Int?
    /// A running hash of the idempotency key and the content, or `nil` if the upload has no key. A repeated
    /// upload with the same fingerprint returns the original blob.
    package var fingerprint: UInt64?

    package init(id: String, name: String?, contentType: String?, from origin: Origin) {
        self.id = id
        self.name = name
        self.contentType = contentType
        self.origin = origin
    }

    package init(_ blob: Blob, from origin: Origin) {
        self.init(id: blob.id, name: blob.name, contentType: blob.contentType, from: origin)
        size = blob.size
    }

    fileprivate init(_ input: OperationArguments, from origin: Origin) throws(ActorError) {
        self.init(
            id: try input.string("id") ?? "", name: try input.string("name"),
            contentType: try input.string("contentType"), from: origin)
        offset = Int(try input.integer("offset", in: 0...UInt64(Blob.bytesMax)) ?? 0)
        size = try input.integer("size").map { Int(clamping: $0) }
        bytes = try input.value("bytes", "base64 text") { $0.string.flatMap(Base64.decode) } ?? []
    }

    package var end: Int { offset + bytes.count }
    package var isLast: Bool { end == size }

    /// Advances the offset past the current bytes, replaces them with `next`, and updates the fingerprint.
    package mutating func advance(to next: [UInt8], isLast: Bool = false) {
        offset = end
        bytes = next
        if isLast { size = end }
        let description = Array("\(name ?? "")\0\(contentType ?? "")".utf8)
        fingerprint = fingerprint.map { XXH64.hash(next, seed: XXH64.hash(description, seed: $0)) }
    }

    /// Validates the blob's ID and size. Also checks that every part except the last ends on a chunk
    /// boundary.
    /// - Parameter uploadBytesMax: The kind's maximum blob size for client uploads. 0 forbids them.
    package func validate(uploadBytesMax: Int) throws(ActorError) {
        let limit = origin == .client ? min(uploadBytesMax, Blob.bytesMax) : Blob.bytesMax
        guard limit > 0 else {
            throw ActorError(
                .forbidden, "this kind accepts no uploads; set uploadBytesMax in its ActorOptions")
        }
        guard max(end, size ?? 0) <= limit else { throw .tooLarge("the blob", limit: limit) }
        guard Blob.isValid(id: id) else {
            throw .validation("id must be 32 random lowercase hexadecimal digits", field: "id")
        }
        guard isLast || end.isMultiple(of: BlobRecord.chunkBytes) && end < size ?? .max else {
            throw .validation(
                "a part must end at the blob's size or at a smaller multiple of \(BlobRecord.chunkBytes)",
                field: "bytes")
        }
    }
}

extension Blob {
    /// Parses a blob reference from JSON. Returns `nil` if a required member is missing.
    package init?(_ json: Payload) {
        guard let members = json.members, let id = members["id"]?.string, let kind = members["kind"]?.string,
            let key = members["key"]?.strings, let size = members["size"]?.integer
        else { return nil }
        self.init(
            id: id, kind: kind, key: key, size: Int(clamping: size), name: members["name"]?.string,
            contentType: members["contentType"]?.string)
    }
}

extension Payload {
    /// Creates a JSON string with the base64 encoding of the bytes.
    package init(base64 bytes: [UInt8]) {
        let quote: [UInt8] = [UInt8(ascii: "\"")]
        self.init(quote + Base64.encode(bytes) + quote)
    }
}

extension ActorError {
    package static func noBlob(_ id: String) -> ActorError {
        ActorError(.blobNotFound, "the actor has no blob \"\(id.prefix(bytes: 64))\"")
    }

    package static let lostUpload: ActorError = ActorError(
        .uploadInterrupted, "the earlier parts of the upload are missing; start the upload again")
}

extension ActorReply {
    /// The payload of an `output` reply to a `BlobRequest`. It is empty for any other reply.
    package var blobOutput: Payload {
        if case .output(let output) = self {
            output
        } else {
            Payload([])
        }
    }
}
