import ApusBase

/// A copy of one actor's stored data, or one chunk of such a copy. It is used to restore a single actor.
///
/// It omits deduplication entries, because a repeated request must get its original response even after a
/// restore (A13). It also omits retained events, because clients store their positions (A40).
package struct ActorImage: Hashable, Sendable {
    /// The contents of the actor's row in the state store.
    package struct Head: Hashable, Sendable {
        package var id: ActorID
        /// The partition's log position when the copy was made.
        package var position: LogPosition
        package var state: [UInt8]
        package var run: [UInt8]
        /// The actor's creation input, or an empty array if it has none.
        package var input: [UInt8]
    }

    package struct Item: Hashable, Sendable {
        package var space: ItemSpace
        package var id: [UInt8]
        package var body: [UInt8]

        package init(_ space: ItemSpace, id: [UInt8], body: [UInt8]) {
            self.space = space
            self.id = id
            self.body = body
        }
    }

    /// The part of an image that a restore applies.
    package enum Scope: String, Sendable {
        /// The state and the database, which replace those of an existing actor.
        case data
        /// Everything, for an actor that does not exist.
        case whole
    }

    /// The item spaces that an image includes, in order. Messages are last, so that a message that arrives
    /// while the image is read in chunks does not shift the other items.
    package static let spaces: [ItemSpace] = [
        .page, .history, .actionTurn, .schedule, .retention, .attention, .owedRollback, .message,
    ]
    /// The ID of the item that exempts the actor from its kind's retention policy. Images include no other
    /// `.retention` item.
    package static let retentionExemptionID: [UInt8] = [2]
    /// Version 2 adds `blobIDs`. Only a saved copy uses it, so nodes receive version 1.
    private static let version: UInt8 = 2
    package static let chunkBytes = 1 << 20

    /// The actor's row, which only the first chunk contains.
    package var head: Head?
    package var items: [Item] = []
    package var isLast = true
    /// The blobs that the actor had when a restore saved this copy. Release 0.11 and earlier recorded none.
    package var blobIDs: [String] = []

    /// Creates an empty image, which represents an actor that does not exist.
    package init() {}

    /// Creates the image of a stored actor. `read` returns the actor's items in a space.
    package init(
        _ actor: StoredActor, at position: LogPosition, read: (ItemSpace) throws(StoreError) -> [StoredItem]
    ) throws(StoreError) {
        head = Head(
            id: actor.id, position: position, state: actor.state ?? [], run: actor.run ?? [],
            input: actor.input ?? [])
        for space in Self.spaces {
            items += try read(space).filter { Self.includes($0.id, in: space) }
                .map { Item(space, id: $0.id, body: $0.body) }
        }
    }

    /// Returns whether images include an item of one of their `spaces`.
    package static func includes(_ id: [UInt8], in space: ItemSpace) -> Bool {
        space != .retention || id == retentionExemptionID
    }

    /// Reads an actor from a backup's state store.
    package init(of address: ActorAddress, inTables path: String) throws(StoreError) {
        let file = try StateFile(path: path, what: path, isImmutable: true)
        guard let actor = try file.actor(at: address) else { return }
        self = try Self(actor, at: file.appliedEnd.position) { (space) throws(StoreError) in
            try file.items(of: actor.id, space: space)
        }
    }

    /// Returns the image without the parts that a restore of `scope` ignores.
    package func limited(to scope: Scope) -> ActorImage {
        guard scope == .data else { return self }
        var image: ActorImage = self
        image.head?.run = []
        image.head?.input = []
        image.items.removeAll { $0.space != .page }
        return image
    }

    /// Returns this chunk as the argument of the command `restore`. Release 0.11 would restore the run of an
    /// existing actor, and rejects this text.
    package func piece(for scope: Scope) -> String {
        "\(scope.rawValue):" + String(decoding: Base64.encode(encoded()), as: UTF8.self)
    }

    /// Decodes the result of `piece(for:)`.
    package static func decode(piece: String) throws(WireError) -> (chunk: ActorImage, scope: Scope) {
        let fields: [Substring.UTF8View] = piece[...].utf8.split(separator: UInt8(ascii: ":"), maxSplits: 1)
        let texts: [String] = fields.map { String(decoding: $0, as: UTF8.self) }
        guard texts.count == 2, let scope = Scope(rawValue: texts[0]), let bytes = Base64.decode(texts[1])
        else { throw .invalid("its form is unknown; use the `apus` tool from the node's release") }
        return (try decode(bytes).limited(to: scope), scope)
    }

    /// Splits the image into chunks: first the head, then the items in chunks of about 1 MiB.
    package var chunks: [ActorImage] {
        var pieces = [ActorImage()]
        var bytes = Self.chunkBytes
        pieces[0].head = head
        for item in items {
            let count = item.id.count + item.body.count
            if bytes + count >= Self.chunkBytes {
                pieces[pieces.count - 1].isLast = false
                pieces.append(ActorImage())
                bytes = 0
            }
            pieces[pieces.count - 1].items.append(item)
            bytes += count
        }
        return pieces
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: blobIDs.isEmpty ? 1 : Self.version)
        writer.bool(isLast)
        writer.optional(head) { writer, head in
            writer.varint(head.id.rawValue)
            writer.varint(head.position.rawValue)
            for field in [head.state, head.run, head.input] { writer.blob(field) }
        }
        writer.varint(items.count)
        for item in items {
            writer.byte(item.space.rawValue)
            writer.blob(item.id)
            writer.blob(item.body)
        }
        if !blobIDs.isEmpty {
            writer.varint(blobIDs.count)
            for id in blobIDs { writer.string(id) }
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ActorImage {
        var reader = ByteReader(bytes)
        var image = ActorImage()
        let version = try reader.checkVersion(of: "actor image", newest: Self.version)
        image.isLast = try reader.bool()
        image.head = try reader.optional { reader throws(WireError) in
            Head(
                id: ActorID(rawValue: try reader.varint()),
                position: LogPosition(rawValue: try reader.varint()),
                state: try reader.blob(), run: try reader.blob(), input: try reader.blob())
        }
        for _ in 0..<(try reader.count("items", limit: bytes.count)) {
            let raw = try reader.byte()
            guard let space = ItemSpace(rawValue: raw), spaces.contains(space) else {
                throw .unknown(what: "item space of an image", value: UInt64(raw))
            }
            image.items.append(Item(space, id: try reader.blob(), body: try reader.blob()))
        }
        if version > 1 {
            for _ in 0..<(try reader.count("blobs", limit: bytes.count)) {
                image.blobIDs.append(try reader.string())
            }
        }
        try reader.finish()
        return image
    }
}
