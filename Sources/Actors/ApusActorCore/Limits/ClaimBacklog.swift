import ApusBase

/// The waiting claims of a partition that are loaded only with their actors (W113).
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

        package init(sequence: UInt64, record: ClaimRecord, group: LimitDemand.Group, isInherited: Bool) {
            self.sequence = sequence
            self.record = record
            self.group = group
            self.isInherited = isInherited
        }

        /// The common prefix of the places in the claim's queue.
        package var queue: [UInt8] {
            guard let limitKey = record.limitKey else {
                return queuePrefix(in: nodeQueues, name: record.address.kind.name)
            }
            return queuePrefix(in: limitQueues, name: limitKey) + group.bytes
        }

        package var place: [UInt8] { queue + TurnOperation.itemID(sequence) }
    }

    /// The first bytes of the identifiers. There is a queue for each limit key and group, and one for each
    /// kind whose steps wait for the node.
    package static let limitQueues: UInt8 = 2
    package static let nodeQueues: UInt8 = 3
    private static let summaryID: [UInt8] = [0]
    private static let claims: [UInt8] = [1]

    package var items: PagedItems
    /// The number of claims that wait for a limit, and for the node.
    package private(set) var limitCount: UInt64 = 0
    package private(set) var nodeCount: UInt64 = 0
    /// A number above the sequence numbers of all claims.
    package private(set) var nextSequence: UInt64 = 0
    /// A number above the generations of the claims that earlier epochs have stored.
    private var generation: UInt64 = 1

    package init(_ items: PagedItems) { self.items = items }

    private var isEmpty: Bool { limitCount + nodeCount == 0 }

    /// Returns the lowest identifier that follows `place`.
    package static func position(after place: [UInt8]) -> [UInt8] { place + [0] }

    /// Returns an identifier between the queue that contains `place` and the next queue.
    package static func position(afterQueueOf place: [UInt8]) -> [UInt8] {
        let queue = place.dropLast(MemoryLayout<UInt64>.size)
        // No sequence number is large enough to begin with this byte.
        return queue + [0xFF]
    }

    private static func queuePrefix(in table: UInt8, name: String) -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        writer.byte(table)
        writer.string(name)
        return writer.bytes
    }

    /// Loads the counters and begins a new generation, which makes all stored claims inherited.
    package mutating func restore() throws {
        guard let summary = try items.body(of: Self.summaryID) else { return }
        var reader = ByteReader(summary)
        try reader.expect(version: 1, of: "claim backlog")
        func readCounter() throws -> UInt64 {
            try reader.varint().validatedCounter("a claim backlog's counter")
        }
        // Change a copy, so that a damaged summary leaves the backlog empty.
        var restored = self
        restored.limitCount = try readCounter()
        restored.nodeCount = try readCounter()
        restored.nextSequence = try readCounter()
        restored.generation = try readCounter() + 1
        self = restored
    }

    /// Returns an actor's claims in order of arrival.
    package func entries(of actor: ActorID) throws -> [Entry] {
        guard !isEmpty else { return [] }
        let prefix = Self.claims + TurnOperation.itemID(actor.rawValue)
        return try items.items(under: prefix, limit: .max).map { item in
            var reader = ByteReader(item.body)
            try reader.expect(version: 1, of: "paged claim")
            let sequence = try TurnOperation.itemNumber(Array(item.id.suffix(MemoryLayout<UInt64>.size)))
            let record = try ClaimRecord.decode(reader.blob())
            let group = try LimitDemand.Group(from: &reader)
            let storedGeneration = try reader.varint()
            return Entry(
                sequence: sequence, record: record, group: group, isInherited: storedGeneration != generation)
        }
    }

    /// Returns the first place that has `prefix` and does not precede `start`.
    package func place(under prefix: [UInt8], from start: [UInt8]) throws -> (id: [UInt8], actor: ActorID)? {
        guard let item = try items.items(under: prefix, from: start).first else { return nil }
        return (id: item.id, actor: ActorID(rawValue: try TurnOperation.itemNumber(item.body)))
    }

    /// Stores a claim, or deletes it unless it `exists`.
    /// - Parameter place: The place under which the claim is stored, or nil if it is not stored yet.
    ///   On return, it is the claim's new place, or nil after a deletion.
    package mutating func set(_ entry: Entry, exists: Bool, place: inout [UInt8]?) {
        let actor: [UInt8] = TurnOperation.itemID(entry.record.actor.rawValue)
        let claimID = Self.claims + actor + TurnOperation.itemID(entry.sequence)
        items.set(claimID, to: exists ? encode(entry) : nil)
        if let oldPlace = place { removePlace(oldPlace) }
        place = exists ? entry.place : nil
        if let newPlace = place { addPlace(newPlace, of: actor) }
        nextSequence = max(nextSequence, entry.sequence + 1)
        items.set(Self.summaryID, to: isEmpty ? nil : encodeSummary())
    }

    private mutating func addPlace(_ place: [UInt8], of actor: [UInt8]) {
        items.set(place, to: actor)
        if place.first == Self.limitQueues {
            limitCount += 1
        } else {
            nodeCount += 1
        }
    }

    private mutating func removePlace(_ place: [UInt8]) {
        items.set(place, to: nil)
        if place.first == Self.limitQueues {
            limitCount -= 1
        } else {
            nodeCount -= 1
        }
    }

    private func encode(_ entry: Entry) -> [UInt8] {
        var writer = ByteWriter(version: 1, capacity: 96)
        writer.blob(entry.record.encoded())
        writer.raw(entry.group.bytes)
        // Generations begin at 1, so a claim with generation 0 is still inherited when it is loaded again.
        writer.varint(entry.isInherited ? 0 : generation)
        return writer.bytes
    }

    private func encodeSummary() -> [UInt8] {
        var writer = ByteWriter(version: 1, capacity: 24)
        writer.varint(limitCount)
        writer.varint(nodeCount)
        writer.varint(nextSequence)
        writer.varint(generation)
        return writer.bytes
    }
}
