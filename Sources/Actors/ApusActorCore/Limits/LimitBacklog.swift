import ApusBase

/// The waiting steps of a limit that are only on disk (W112).
///
/// They all arrived after the steps that wait in memory. A step has a `groupPosition` if no step of its group
/// precedes it, in memory or here. The body of an index item is the identifier suffix of its step.
package struct LimitBacklog: Sendable {
    /// The first byte of an item's identifier, which continues with the limit's key.
    private enum Table: UInt8 {
        /// All steps by sequence, by `LimitEntry.ID`, and by group and sequence.
        case steps, requests, members
        /// The first step of each group, by group and by rank.
        case groups, ranks
    }

    package var items: PagedItems
    let key: String
    var count: Int = 0
    /// A lower bound of the ranks, which saves reading past the deleted ones.
    var lowestRank: [UInt8] = []

    /// Returns bytes that sort in the order in which groups are served.
    static func rank(of group: LimitDemand.Group, at position: UInt64) -> [UInt8] {
        let compensationsFirst: UInt8 = group.isCompensation ? 0 : 1
        // Flipping all bits but the sign maps descending signed numbers to ascending unsigned ones.
        let highestPriorityFirst = UInt64(bitPattern: group.priority ^ .max)
        return [compensationsFirst] + TurnOperation.itemID(highestPriorityFirst)
            + TurnOperation.itemID(position)
    }

    private func id(_ table: Table, suffix: [UInt8] = []) -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        writer.byte(table.rawValue)
        writer.string(key)
        return writer.bytes + suffix
    }

    // MARK: Reading

    /// Returns the step to which the body of an index item refers. Throws if that step is missing.
    private func step(at link: [UInt8]?) throws -> LimitEntry? {
        guard let link else { return nil }
        guard let body = try items.body(of: id(.steps, suffix: link)) else {
            throw WireError.invalid("an index of a limit refers to a missing step")
        }
        return try LimitEntry.decode(body)
    }

    func step(_ request: LimitEntry.ID) throws -> LimitEntry? {
        guard count != 0 else { return nil }
        return try step(at: items.body(of: id(.requests, suffix: request.bytes)))
    }

    /// Returns whether the group's first waiting step is in the backlog.
    func contains(_ group: LimitDemand.Group) throws -> Bool {
        try count > 0 && items.body(of: id(.groups, suffix: group.bytes)) != nil
    }

    func oldest() throws -> LimitEntry? {
        guard count != 0 else { return nil }
        return try items.items(under: id(.steps)).first.map { try LimitEntry.decode($0.body) }
    }

    /// Returns the first step here that follows `entry` in its group.
    func successor(of entry: LimitEntry) throws -> LimitEntry? {
        guard count > 0 else { return nil }
        let group: [UInt8] = id(.members, suffix: entry.group.bytes)
        let start: [UInt8] = group + TurnOperation.itemID(entry.sequence + 1)
        return try step(at: items.items(under: group, from: start).first?.body)
    }

    /// Returns the next step to grant among the groups that have no step in memory, if it precedes `rival`.
    /// Also raises `lowestRank` to the best rank that remains.
    mutating func first(before rival: [UInt8]?) throws -> LimitEntry? {
        guard count > 0 else { return nil }
        let prefix = id(.ranks)
        guard let best = try items.items(under: prefix, from: prefix + lowestRank).first else { return nil }
        lowestRank = Array(best.id.dropFirst(prefix.count))
        if let rival, rival.lexicographicallyPrecedes(lowestRank) { return nil }
        return try step(at: best.body)
    }

    // MARK: Writing

    /// Adds or removes a step.
    mutating func set(_ entry: LimitEntry, exists: Bool) {
        let link: [UInt8] = TurnOperation.itemID(entry.sequence)
        count += exists ? 1 : -1
        items.set(id(.requests, suffix: entry.id.bytes), to: exists ? link : nil)
        items.set(id(.members, suffix: entry.group.bytes + link), to: exists ? link : nil)
        setStepAndRank(entry, exists: exists)
    }

    /// Stores a step's new demand within its group, or its first `groupPosition`.
    mutating func update(_ entry: LimitEntry) { setStepAndRank(entry, exists: true) }

    /// Stores or deletes a step's own item and, for the first step of a group, the group's index items.
    private mutating func setStepAndRank(_ entry: LimitEntry, exists: Bool) {
        let link: [UInt8] = TurnOperation.itemID(entry.sequence)
        items.set(id(.steps, suffix: link), to: exists ? entry.encoded() : nil)
        // Only the first step of a group has a position, and represents the group in the indexes.
        guard let position = entry.groupPosition else { return }
        let rank = Self.rank(of: entry.group, at: position)
        items.set(id(.groups, suffix: entry.group.bytes), to: exists ? link : nil)
        items.set(id(.ranks, suffix: rank), to: exists ? link : nil)
        if rank.lexicographicallyPrecedes(lowestRank) { lowestRank = rank }
    }
}
