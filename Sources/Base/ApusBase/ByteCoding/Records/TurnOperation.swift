/// The parts of an actor that are stored as one value each.
package enum ActorField: UInt8, CaseIterable, Sendable {
    /// The user's state, as encoded by the kind.
    case state = 1
    /// The run's status (`RunRecord`).
    case run = 2
    /// The input given at creation.
    case input = 3
}

/// The collections in which actors and partitions store items, each under its own identifier.
package enum ItemSpace: UInt8, CaseIterable, Sendable {
    /// Workflow history; identifier: sequence number of the entry.
    case history = 1
    /// Messages that wait in queues; identifier: message number.
    case message = 2
    /// The staged parts of a `SplitRecord`; identifier: the part's index.
    case completion = 3
    /// Recorded replies by client session and sequence, or by idempotency key.
    case deduplication = 4
    /// Turns of unfinished asynchronous actions; identifier: the request, then the turn's name.
    case actionTurn = 5
    /// Events that are retained for future subscribers; identifier: the event's name, then its number.
    case event = 6
    /// Unacknowledged messages to other actors; identifier: the stream, then the message number.
    case outbox = 7
    /// The last processed position of each incoming message stream; identifier: the stream.
    case inbox = 8
    /// Messages to other actors that could not be delivered; identifier: a sequence number.
    case undelivered = 9
    /// Unfinished calls to asynchronous actions; identifier: the source partition, then the call number.
    case call = 10
    /// The pages of the actor's database (`PageItems`).
    case page = 11
    /// Deltas since the state was last stored in full (`ValueEdit`); identifier: the edit number.
    case stateEdit = 12
    /// Scheduled actions and their outcomes (`ScheduleTable`).
    case schedule = 13
    /// The headers and events of durable streams (`StreamHeader`).
    case stream = 14
    /// An actor's connections, and the events that are stored for them (`ConnectionChange`).
    case connection = 15
    /// The actors of a partition that have connections; identifier: the actor's ID.
    case connectedActor = 16
    /// The descriptions of an actor's blobs (`BlobRecord`).
    case blob = 26
    /// The content of an actor's blobs; identifier: the blob, then the chunk's index.
    case blobChunk = 27
    /// The values of an actor's search attributes (`AttributeRecord`); one item.
    case attributes = 17
    /// Retention data (`RetentionItem`). An actor stores when it was last used and whether it is exempt. A
    /// partition stores the retention policies.
    case retention = 18
    /// The trace in which the actor was created (`TraceContext`); one item with an empty identifier.
    case trace = 23
    /// Steps that are waiting for or holding a slot in a shared or per-node limit (`ClaimRecord`);
    /// identifier: a number.
    case claim = 19
    /// The limits whose keys hash to the partition (`LimitHeader`, `LimitEntry`); identifier: the key, then
    /// the position of the entry's request.
    case limit = 20
    /// The waiting steps that a partition does not load at a takeover (`LimitBacklog`, `ClaimBacklog`).
    case limitBacklog = 35, claimBacklog
    /// The checksums of the applied SQL migrations (`MigrationChecksums`); one item with an empty identifier.
    case migration = 30
    /// The reasons why a chat needs attention; identifier: the name of the `AttentionReason`.
    case attention = 29
    /// The counters and the delivery order of a paged mailbox (`MailboxHeader`, `QueueEntry`).
    case queueIndex = 21
    /// The rollbacks that the actor owes (`OwedRollback`); identifier: the rollback's sequence number.
    case owedRollback = 37
    /// Present while the partition is on hold after a restore (`HoldItem`); one item.
    case hold = 44

    /// Whether the items in this space belong to the partition rather than to an actor. See
    /// `TurnOperation.ofPartition`.
    package var isPartitionLevel: Bool {
        self == .outbox || self == .inbox || self == .call || self == .claim || self == .limit
            || self == .connectedActor || self == .limitBacklog || self == .claimBacklog || self == .hold
    }
}

extension ActorID {
    /// The owner of partition-level items. No actor has this ID, because log positions start at 1.
    package static let partition = ActorID(rawValue: 0)
}

/// One storage change made by a turn. The operations of a record are applied in order, in one transaction.
package enum TurnOperation: Hashable, Sendable {
    /// Creates an actor whose ID is this record's position. Later operations in the record apply to the new
    /// actor. A `destroy` of the previous actor at the same address may precede it.
    case create(ActorAddress, time: UInt64)
    case set(ActorField, [UInt8])
    /// Sets the next wake time, in microseconds since 1970. Nil means never, and 0 means immediately.
    case wake(at: UInt64?)
    case put(ItemSpace, id: [UInt8], [UInt8])
    case delete(ItemSpace, id: [UInt8])
    /// Deletes all items in an inclusive range of identifiers, compared in byte order.
    case deleteRange(ItemSpace, from: [UInt8], through: [UInt8])
    /// A commit in the actor's database: an encoded `DatabaseChange`.
    case changeDatabase([UInt8])
    /// Deletes the actor and all of its data.
    case destroy
    /// A `put`, `delete` or `deleteRange` of partition-level items. It can appear in any actor's record, so
    /// that sending or receiving a message is atomic with the turn.
    indirect case ofPartition(TurnOperation)
}

extension TurnOperation {
    /// Whether the operation changes partition-level items.
    package var isPartitionLevel: Bool { if case .ofPartition = self { true } else { false } }

    /// Encodes a number as an item ID: eight big-endian bytes, so that IDs sort numerically.
    package static func itemID(_ number: UInt64) -> [UInt8] {
        withUnsafeBytes(of: number.bigEndian) { Array($0) }
    }

    /// Decodes an ID created by `itemID`.
    package static func itemNumber(_ id: [UInt8]) throws(WireError) -> UInt64 {
        guard id.count == 8 else { throw .invalid("an item number must be 8 bytes, not \(id.count)") }
        return id.reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// Builds the body of a `.turn` record: the actor, then its operations.
package struct TurnBody: Sendable {
    /// The first byte of an encoded operation. The values are part of the storage format.
    private enum Tag: UInt8 {
        case create = 1
        case set = 2
        case wake = 3
        case put = 4
        case delete = 5
        case deleteRange = 6
        case destroy = 7
        case ofPartition = 8
        case changeDatabase = 9
    }

    /// The maximum number of operations that a node writes into one record. Readers do not enforce the limit.
    package static let operationsMax = 1 << 20
    /// An array is appended as one block, whereas a debug build appends a repeated element byte by byte.
    private static let emptyHeader: [UInt8] = Array(repeating: 0, count: JournalRecord.headerBytes)
    private var writer: ByteWriter
    package private(set) var operationCount = 0

    /// Starts a record body for `actor`. Pass nil if the record creates an actor at an unused address. The
    /// record's log position then becomes the actor's ID.
    package init(actor: ActorID?) { self.init(actor: actor, expecting: 256 - JournalRecord.headerBytes) }

    /// Reserves `byteCount` bytes for the body. The record retains this memory until it is applied.
    package init(actor: ActorID?, expecting byteCount: Int) {
        writer = ByteWriter(capacity: JournalRecord.headerBytes + byteCount)
        // Reserve space for the record header, to avoid copying the body later.
        writer.raw(Self.emptyHeader)
        writer.varint(actor?.rawValue ?? 0)
    }

    package var isEmpty: Bool { operationCount == 0 }
    package var byteCount: Int { writer.count - JournalRecord.headerBytes }
    package var bytes: [UInt8] { Array(writer.bytes[JournalRecord.headerBytes...]) }

    /// Returns the `.turn` record with this body, and the record's hash. The result equals that of
    /// `JournalRecord.encoded()`.
    package consuming func sealed(
        partition: PartitionID, epoch: Epoch, position: LogPosition, time: UInt64, previousHash: UInt64
    ) -> (bytes: [UInt8], hash: UInt64) {
        let hash = JournalRecord.writeHeader(
            &writer, kind: .turn, partition: partition, epoch: epoch, position: position, time: time,
            previousHash: previousHash)
        return (writer.bytes, hash)
    }

    package mutating func append(_ operation: TurnOperation) {
        operationCount += 1
        switch operation {
        case .create(let address, let time):
            writer.byte(Tag.create.rawValue)
            writer.address(address)
            writer.varint(time)
        case .set(let field, let value):
            writer.byte(Tag.set.rawValue)
            writer.byte(field.rawValue)
            writer.blob(value)
        case .wake(let time):
            writer.byte(Tag.wake.rawValue)
            writer.optional(time) { $0.varint($1) }
        case .put(let space, let id, let value):
            writer.byte(Tag.put.rawValue)
            writer.byte(space.rawValue)
            writer.blob(id)
            writer.blob(value)
        case .delete(let space, let id):
            writer.byte(Tag.delete.rawValue)
            writer.byte(space.rawValue)
            writer.blob(id)
        case .deleteRange(let space, let from, let through):
            writer.byte(Tag.deleteRange.rawValue)
            writer.byte(space.rawValue)
            writer.blob(from)
            writer.blob(through)
        case .destroy:
            writer.byte(Tag.destroy.rawValue)
        case .ofPartition(let own):
            writer.byte(Tag.ofPartition.rawValue)
            append(own)
            operationCount -= 1
        case .changeDatabase(let change):
            writer.byte(Tag.changeDatabase.rawValue)
            writer.blob(change)
        }
    }

    /// Appends a `.put` for `TurnOperation.itemID(number)` without allocating the ID.
    package mutating func appendPut(_ space: ItemSpace, number: UInt64, _ value: [UInt8]) {
        operationCount += 1
        writer.byte(Tag.put.rawValue)
        writer.byte(space.rawValue)
        writer.varint(8)
        writer.fixed(number.byteSwapped)
        writer.blob(value)
    }

    /// Returns the actor ID of an encoded record, or nil if the record creates its actor or has none.
    package static func actor(ofRecord record: [UInt8]) -> ActorID? {
        guard var reader = try? ByteReader(record, in: JournalRecord.headerBytes..<record.count),
            let actor = try? reader.varint(), actor > 0
        else { return nil }
        return ActorID(rawValue: actor)
    }

    /// Decodes a record body into its actor ID and operations. The ID is nil if the record creates the actor.
    package static func decode(
        _ body: [UInt8]
    ) throws(WireError) -> (actor: ActorID?, operations: [TurnOperation]) {
        var turn = try Reader(body, from: 0)
        var operations: [TurnOperation] = []
        while let operation = try turn.next() { operations.append(operation) }
        return (turn.actor, operations)
    }

    /// Decodes the operations of a body one at a time, without copying the body.
    package struct Reader {
        package let actor: ActorID?
        private var reader: ByteReader

        package init(_ bytes: [UInt8], from start: Int) throws(WireError) {
            reader = ByteReader(bytes)
            _ = try reader.skip(start)
            let number = try reader.varint()
            actor = number == 0 ? nil : ActorID(rawValue: number)
        }

        /// Reads the next operation only if it is a `.put`, without copying the identifier and the value.
        package mutating func nextPut() throws(WireError) -> (
            space: ItemSpace, id: ArraySlice<UInt8>, value: ArraySlice<UInt8>
        )? {
            guard reader.peek() == Tag.put.rawValue else { return nil }
            _ = try reader.byte()
            let space: ItemSpace = try reader.tag("item space")
            let (id, value) = (try reader.blobRange(), try reader.blobRange())
            return (space, reader.bytes[id], reader.bytes[value])
        }

        package mutating func next() throws(WireError) -> TurnOperation? {
            guard !reader.isAtEnd else { return nil }
            return try decodeOperation(&reader)
        }
    }

    private static func decodeOperation(_ reader: inout ByteReader) throws(WireError) -> TurnOperation {
        let tag = try reader.byte()
        switch Tag(rawValue: tag) {
        case .create:
            let address = try reader.address()
            return .create(address, time: try reader.varint())
        case .set:
            return .set(try reader.tag("actor field"), try reader.blob())
        case .wake:
            return .wake(at: try reader.optional { reader throws(WireError) in try reader.varint() })
        case .put:
            let space: ItemSpace = try reader.tag("item space")
            let id = try reader.blob()
            return .put(space, id: id, try reader.blob())
        case .delete:
            let space: ItemSpace = try reader.tag("item space")
            return .delete(space, id: try reader.blob())
        case .deleteRange:
            let space: ItemSpace = try reader.tag("item space")
            let from = try reader.blob()
            return .deleteRange(space, from: from, through: try reader.blob())
        case .destroy:
            return .destroy
        case .ofPartition:
            // Allow only one level of nesting, so that a corrupt record cannot cause deep recursion.
            let nested = reader.peek().flatMap { Tag(rawValue: $0) }
            guard nested == .put || nested == .delete || nested == .deleteRange else {
                throw .invalid("a partition record can contain only items")
            }
            return .ofPartition(try decodeOperation(&reader))
        case .changeDatabase:
            return .changeDatabase(try reader.blob())
        case nil:
            throw .unknown(what: "turn operation", value: UInt64(tag))
        }
    }
}
