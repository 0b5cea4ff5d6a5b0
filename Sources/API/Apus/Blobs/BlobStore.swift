import ApusBase
import ApusProtocol

/// Stores blobs in one actor, and reads the blobs of any actor.
///
/// Steps, asynchronous actions and clients get a store from their `blobs` property.
///
/// ```swift
/// let report = try await workflow.step("export") { attempt in
///     try await attempt.blobs.store(name: "report.csv", contentType: "text/csv") { writer in
///         for row in rows { try await writer.write(row.utf8) }
///     }
/// }
/// ```
public struct BlobStore: Sendable {
    /// Sends a blob request to the actor at the given address. A nil address selects the store's own actor.
    package typealias Transport = @Sendable (BlobRequest, ActorAddress?) async throws -> Payload

    /// Whether the transport supports binary payloads. If not, content is sent as Base64 in JSON.
    let isBinary: Bool
    let send: Transport

    package init(isBinary: Bool, send: @escaping Transport) {
        self.isBinary = isBinary
        self.send = send
    }

    /// Stores bytes as a new blob.
    public func store(
        _ bytes: some Collection<UInt8>, name: String? = nil, contentType: String? = nil
    ) async throws -> Blob {
        try await store(name: name, contentType: contentType) { writer in
            writer.lastPart.size = bytes.count
            try await writer.write(bytes)
        }
    }

    /// Stores everything that `body` writes as a new blob, without holding the content in memory.
    /// - Throws: The error of `body` or of the transfer. The incomplete blob is then deleted.
    public func store(
        name: String? = nil, contentType: String? = nil, _ body: (inout BlobWriter) async throws -> Void
    ) async throws -> Blob {
        let id = Blob.randomID()
        var writer = BlobWriter(self, BlobWrite(id: id, name: name, contentType: contentType, from: .client))
        do {
            try await body(&writer)
            return try await writer.finish()
        } catch {
            // Abort the upload in a new task, because the current task may be cancelled. If the abort fails,
            // the upload expires later.
            if writer.lastPart.end > 0 { Task { [send] in _ = try? await send(.abort(id: id), nil) } }
            throw error
        }
    }

    /// Copies a blob into this actor. Deleting the original or its actor does not affect the copy.
    public func copy(_ blob: Blob) async throws -> Blob {
        try await store(name: blob.name, contentType: blob.contentType) { writer in
            var chunks = read(blob).makeAsyncIterator()
            while let chunk = try await chunks.next() { try await writer.write(chunk) }
        }
    }

    /// Reads a blob in chunks, without waking its actor.
    /// - Parameters:
    ///   - blob: A blob of any actor.
    ///   - range: The byte offsets to read, which may extend beyond the blob. Defaults to the whole blob.
    public func read(_ blob: Blob, range: Range<Int>? = nil) -> BlobChunks {
        BlobChunks(store: self, blob: blob, range: range ?? 0..<Int.max)
    }

    /// Reads a whole blob into memory.
    /// - Throws: `message.too_large` if the blob has more than `limit` bytes, or `blob.not_found`.
    public func bytes(of blob: Blob, upTo limit: Int = 64 << 20) async throws -> [UInt8] {
        var bytes = [UInt8]()
        var chunks = read(blob).makeAsyncIterator()
        guard try await chunks.remainingRange().count <= limit else {
            throw ActorError.tooLarge("the blob", limit: limit)
        }
        while let chunk = try await chunks.next() { bytes += chunk }
        return bytes
    }

    /// Returns the actor's blobs in the order of their identifiers. A client needs the `read` scope.
    public func list() async throws -> [Blob] {
        var blobs: [Blob] = []
        while true {
            let page = try await send(.list(after: blobs.last?.id ?? ""), nil)
            blobs += page["blobs"]?.elements?.compactMap { Blob($0) } ?? []
            guard page["more"]?.boolean == true else { return blobs }
        }
    }

    /// Immediately deletes a blob of this actor, if it exists. A client needs the `operate` scope.
    public func delete(_ blob: Blob) async throws { _ = try await send(.delete(id: blob.id), nil) }
}

/// Appends to the content of a new blob.
public struct BlobWriter: ~Copyable, Sendable {
    private let store: BlobStore
    /// The most recent write request, from which the next request is derived.
    fileprivate var lastPart: BlobWrite
    private var buffer: [UInt8] = []
    /// The first write error. Later calls rethrow it, because the failed write left a gap in the content.
    private var failure: (any Error)?

    fileprivate init(_ store: BlobStore, _ part: BlobWrite) {
        self.store = store
        self.lastPart = part
        if store.isBinary { self.lastPart.fingerprint = 0 }
    }

    /// Appends bytes to the blob. When the buffer is full, suspends until the actor has stored its content.
    public mutating func write(_ bytes: some Collection<UInt8>) async throws {
        let capacity = store.isBinary ? BlobWrite.nodePartBytes : BlobWrite.clientPartBytes
        var rest = bytes[...]
        while !rest.isEmpty {
            if buffer.count == capacity { _ = try await flush(isLast: false) }
            let piece = rest.prefix(capacity - buffer.count)
            buffer.append(contentsOf: piece)
            rest = rest[piece.endIndex...]
        }
    }

    fileprivate mutating func finish() async throws -> Blob {
        guard let blob = Blob(try await flush(isLast: true)) else { throw ActorError.internalError }
        return blob
    }

    private mutating func flush(isLast: Bool) async throws -> Payload {
        if let failure { throw failure }
        lastPart.advance(to: buffer, isLast: isLast)
        buffer = []
        do {
            try Task.checkCancellation()
            return try await store.send(.write(lastPart), nil)
        } catch {
            failure = error
            throw error
        }
    }
}

/// The content of a blob, in chunks of up to 1 MiB. It throws `blob.not_found` if the blob is deleted.
public struct BlobChunks: AsyncSequence, Sendable {
    fileprivate let store: BlobStore
    fileprivate let blob: Blob
    fileprivate let range: Range<Int>

    /// Requests one chunk at a time.
    public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
        fileprivate let source: BlobChunks
        fileprivate var unreadRange: Range<Int>?

        @concurrent public mutating func next() async throws -> [UInt8]? {
            let range = try await remainingRange()
            let isBinary = source.store.isBinary
            guard !range.isEmpty else { return nil }
            let reply = try await send(
                .read(id: source.blob.id, offset: range.lowerBound, isBinary: isBinary))
            var bytes = isBinary ? reply.bytes : reply.string.flatMap(Base64.decode) ?? []
            guard !bytes.isEmpty else { throw ActorError.noBlob(source.blob.id) }
            if bytes.count > range.count { bytes.removeLast(bytes.count - range.count) }
            unreadRange = range.dropFirst(bytes.count)
            return bytes
        }

        /// Returns the byte range that is still to be read. The first call fetches the blob's stored size,
        /// because a client could have altered the size in the `Blob` value.
        fileprivate mutating func remainingRange() async throws -> Range<Int> {
            if let unreadRange { return unreadRange }
            guard let stored = Blob(try await send(.get(id: source.blob.id))) else {
                throw ActorError.internalError
            }
            let range = source.range.clamped(to: 0..<stored.size)
            unreadRange = range
            return range
        }

        private func send(_ request: BlobRequest) async throws -> Payload {
            try Task.checkCancellation()
            guard let kind = try? ActorKind(source.blob.kind), let key = try? ActorKey(source.blob.key) else {
                throw ActorError.noBlob(source.blob.id)
            }
            return try await source.store.send(request, ActorAddress(kind: kind, key: key))
        }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: self) }
}

extension StepAttempt {
    /// The actor's blobs. New blobs commit with the step's result, or with an emitted value that refers to
    /// them. If the attempt fails, its other blobs are deleted.
    ///
    /// Each transferred chunk counts as a ``heartbeat()``.
    public var blobs: BlobStore {
        BlobStore(isBinary: true) { [control, number] request, address in
            guard let control else { throw CancellationError() }
            return try await control.perform(request, at: address, attempt: number)
        }
    }
}

extension ActionContext {
    /// The actor's blobs. If a retried request stores the same content again, it gets the existing blob.
    public var blobs: BlobStore {
        BlobStore(isBinary: true) { [driver, formTextCheck] in
            if case .write = $0 { try formTextCheck?.requireValidText() }
            return try await driver.perform($0, at: $1)
        }
    }
}
