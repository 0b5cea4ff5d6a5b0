import ApusBase

/// The steps that wait for a slot of one limit. The earliest arrivals are *resident* in memory, and any
/// others are *paged* in the `backlog`.
///
/// A method that stores a resident step appends its ID to `dirtyIDs`. A method that throws could not read the
/// backlog, and has changed no step.
package struct WaitingSteps: Sendable {
    /// The reason that a step stops waiting.
    enum Removal { case granted, withdrawn }

    /// The resident steps. They are kept encoded, which halves their memory use.
    private(set) var encodedResidents: [LimitEntry.ID: [UInt8]] = [:]
    private var order: WaitingOrder = .init()
    package var backlog: LimitBacklog
    /// A number above all sequence numbers and group positions.
    var nextSequence: UInt64 = 0

    init(backlog: LimitBacklog) { self.backlog = backlog }

    var count: Int { encodedResidents.count + backlog.count }

    /// When the step that has waited longest was queued. An unreadable backlog is ignored.
    var oldestArrivalTime: UInt64? {
        var candidates = order.firstOfEachGroup.compactMap(resident)
        if let paged = try? backlog.oldest() { candidates.append(paged) }
        return candidates.map(\.enteredAt).min()
    }

    func resident(_ id: LimitEntry.ID) -> LimitEntry? {
        // Decoding cannot fail, because the bytes were encoded here or validated when they were loaded.
        encodedResidents[id].flatMap { try? LimitEntry.decode($0) }
    }

    func step(_ id: LimitEntry.ID) throws -> LimitEntry? { try resident(id) ?? backlog.step(id) }

    /// Returns the next step to grant. A paged step precedes the resident ones if its group ranks higher.
    mutating func first() throws -> LimitEntry? {
        let firstResident = order.first.flatMap(resident)
        guard backlog.count > 0 else { return firstResident }
        var residentRank: [UInt8]?
        if let group = firstResident?.group, let position = order.position(of: group) {
            residentRank = LimitBacklog.rank(of: group, at: position)
        }
        return try backlog.first(before: residentRank) ?? firstResident
    }

    /// Returns up to `count` steps, in the order in which they will be granted.
    func upcoming(_ count: Int) throws -> [LimitEntry] {
        // Each grant changes the order of the groups, so simulate the grants on a copy.
        var remaining = self
        var ignoredIDs: [LimitEntry.ID] = []
        var entries: [LimitEntry] = []
        while entries.count < count, let entry = try remaining.first() {
            try remaining.remove(entry, because: .granted, dirtyIDs: &ignoredIDs)
            entries.append(entry)
        }
        return entries
    }

    /// Adds a step to the end of its group.
    /// - Parameters:
    ///   - entry: The step.
    ///   - isMemoryFull: Whether to page the step unless it is the only one.
    ///   - hasPagedGroup: The result of `backlog.contains` for the step's group.
    ///   - dirtyIDs: The steps that the caller must write to storage.
    mutating func append(
        _ entry: LimitEntry, isMemoryFull: Bool, hasPagedGroup: Bool, dirtyIDs: inout [LimitEntry.ID]
    ) {
        assert(encodedResidents[entry.id] == nil, "a step waits only once for each limit")
        var entry = entry
        entry.sequence = nextSequence
        entry.groupPosition = nil
        nextSequence += 1

        // While there is a backlog, every arrival joins it, so that resident steps are always older (W112).
        let startsBacklog = isMemoryFull && !encodedResidents.isEmpty
        if startsBacklog || backlog.count > 0 {
            let isFirstOfGroup = !hasPagedGroup && order.position(of: entry.group) == nil
            if isFirstOfGroup { entry.groupPosition = entry.sequence }
            backlog.set(entry, exists: true)
        } else {
            order.append(entry)
            encodedResidents[entry.id] = entry.encoded()
            dirtyIDs.append(entry.id)
        }
    }

    /// Removes a step. A grant also moves the step's group to the end of the round-robin order.
    mutating func remove(_ entry: LimitEntry, because reason: Removal, dirtyIDs: inout [LimitEntry.ID]) throws
    {
        // Read before changing anything, so that the caller can retry after an error.
        let pagedSuccessor = try backlog.successor(of: entry)
        let newPosition: UInt64? = reason == .granted ? nextSequence : nil
        // This is nil if an earlier paged step keeps the group's position.
        let groupPosition = newPosition ?? order.position(of: entry.group) ?? entry.groupPosition

        var residentSuccessor: LimitEntry?
        let wasResident = encodedResidents.removeValue(forKey: entry.id) != nil
        if wasResident {
            let successorID = order.remove(entry, movingGroupTo: newPosition, hasBacklog: backlog.count > 0)
            residentSuccessor = successorID.flatMap(resident)
        } else {
            backlog.set(entry, exists: false)
        }

        // The group's new first step stores the group's position, so that a takeover restores the order.
        let hasResidentGroup = order.position(of: entry.group) != nil
        let successor = hasResidentGroup ? residentSuccessor : pagedSuccessor
        guard var successor, let groupPosition else { return }
        // A grant has used this number as the position. Skipping a number otherwise is harmless.
        nextSequence += 1
        successor.groupPosition = groupPosition
        update(successor, dirtyIDs: &dirtyIDs)
    }

    /// Stores a changed step that keeps its place.
    mutating func update(_ entry: LimitEntry, dirtyIDs: inout [LimitEntry.ID]) {
        if encodedResidents[entry.id] == nil {
            backlog.update(entry)
        } else {
            encodedResidents[entry.id] = entry.encoded()
            dirtyIDs.append(entry.id)
        }
    }

    /// Returns the operations that store the backlog's changes since the last call.
    mutating func takeBacklogOperations() -> [TurnOperation] { exchange(&backlog.items.operations, with: []) }

    // MARK: Loading

    /// A loaded step whose place in the order is not yet restored.
    struct Arrival {
        let sequence: UInt64
        let id: LimitEntry.ID
    }

    /// Loads a resident step. Pass the results for all steps to `restoreOrder`.
    mutating func restore(_ entry: LimitEntry, encoded: [UInt8]) throws(WireError) -> Arrival {
        let duplicate = encodedResidents.updateValue(encoded, forKey: entry.id)
        guard duplicate == nil else { throw .invalid("a limit has the same step twice") }
        return Arrival(sequence: entry.sequence, id: entry.id)
    }

    mutating func restoreOrder(of arrivals: [Arrival]) {
        for arrival in arrivals.sorted(by: { $0.sequence < $1.sequence }) {
            guard let entry = resident(arrival.id) else { continue }
            order.append(entry)
        }
    }

    func assertInvariants() {
        assert(backlog.count >= 0, "only paged steps are removed from the backlog")
        assert(order.count == encodedResidents.count, "each resident step has one place in the order")
        assert((order.first == nil) == encodedResidents.isEmpty, "some resident step is next")
    }
}
