import ApusBase

/// The waiting claims of a partition that are loaded only with their actors (W113). Requires format version
/// 5.
///
/// Each claim is stored under its actor, and has a *place* in a queue. A place is an item whose identifier
/// is the queue and the claim's sequence number, and whose body is the actor.
package struct ClaimBacklog: Sendable {
    package struct Entry: Equatable, Sendable {
        package var sequence: UInt64
        package var record: ClaimRecord
        package var group: LimitDemand.Group
        /// Whether the run has not replayed up to the step since the epoch began.
        package var isInherited: Bool

        package init(_ sequence: UInt64, _ record: ClaimRecord, _ group: LimitDemand.Group, isInherited: Bool)
        {
            self.sequence = sequence
            self.record = record
            self.group = group
            self.isInherited = isInherited
        }

        package var place: [UInt8] {
            let queue: [UInt8] = record.limitKey.map { id(limitQueues, $0) + group.bytes } ?? []
            return (queue.isEmpty ? id(nodeQueues, record.address.kind.name) : queue)
                + TurnOperation.itemID(sequence)
        }
    }

    /// The first bytes of the identifiers. There is a queue for each limit key and group, and one for each
    /// kind whose steps wait for the node.
    package static let limitQueues: UInt8 = 2, nodeQueues: UInt8 = 3
    private static let summaryID: [UInt8] = [0], claims: [UInt8] = [1]

    package var items: PagedItems
    /// The number of claims that wait for a limit, and for the node.
    package private(set) var limitCount: UInt64 = 0, nodeCount: UInt64 = 0
    /// A number above the sequence numbers of all claims.
    package private(set) var nextSequence: UInt64 = 0
    /// A number above the generations of the claims that earlier epochs have stored.
    private var generation: UInt64 = 1

    package init(_ items: PagedItems) { self.items = items }

    private static func id(_ table: UInt8, _ name: String) -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        writer.byte(table)
        writer.string(name)
        return writer.bytes
    }

    package mutating func restore() throws {
        guard var reader = try items.body(of: Self.summaryID).map({ ByteReader($0) }) else { return }
        try reader.expect(version: 1, of: "claim backlog")
        func next() throws -> UInt64 { try reader.varint().validatedCounter("a claim backlog's counter") }
        (limitCount, nodeCount, nextSequence, generation) = try (next(), next(), next(), next() + 1)
    }

    package func entries(of actor: ActorID) throws -> [Entry] {
        guard limitCount + nodeCount > 0 else { return [] }
        return try items.items(under: Self.claims + TurnOperation.itemID(actor.rawValue), limit: .max).map {
            var reader = ByteReader($0.body)
            try reader.expect(version: 1, of: "paged claim")
            return try Entry(
                TurnOperation.itemNumber(Array($0.id.suffix(8))), ClaimRecord.decode(reader.blob()),
                LimitDemand.Group(from: &reader), isInherited: reader.varint() != generation)
        }
    }

    /// Returns the first place that has `prefix` and does not precede `start`.
    package func place(under prefix: [UInt8], from start: [UInt8]) throws -> (id: [UInt8], actor: ActorID)? {
        try items.items(under: prefix, from: start).first.map {
            ($0.id, ActorID(rawValue: try TurnOperation.itemNumber($0.body)))
        }
    }

    /// Stores a claim, or deletes it unless it `exists`.
    /// - Parameter place: The place under which the claim is stored, or nil if it is not stored yet.
    package mutating func set(_ entry: Entry, exists: Bool, place: inout [UInt8]?) {
        let actor: [UInt8] = TurnOperation.itemID(entry.record.actor.rawValue)
        var claim = ByteWriter(capacity: 96)
        var summary = ByteWriter(capacity: 24)
        claim.byte(1)
        claim.blob(entry.record.encoded())
        claim.raw(entry.group.bytes)
        claim.varint(entry.isInherited ? 0 : generation)
        items.set(Self.claims + actor + TurnOperation.itemID(entry.sequence), exists ? claim.bytes : nil)
        if let old = exchange(&place, with: exists ? entry.place : nil) {
            items.set(old, nil)
            if old[0] == Self.limitQueues { limitCount -= 1 } else { nodeCount -= 1 }
        }
        if let place {
            items.set(place, actor)
            if place[0] == Self.limitQueues { limitCount += 1 } else { nodeCount += 1 }
        }
        nextSequence = max(nextSequence, entry.sequence + 1)
        for number in [1, limitCount, nodeCount, nextSequence, generation] { summary.varint(number) }
        items.set(Self.summaryID, limitCount + nodeCount > 0 ? summary.bytes : nil)
    }
}
