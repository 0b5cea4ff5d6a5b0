import DequeModule
import HeapModule

/// The order in which a limit grants its waiting steps.
///
/// Each group is a queue in order of arrival. Groups of equal priority are served round-robin: the group with
/// the lowest position is next, and moves to the end after each grant.
struct WaitingOrder: Sendable {
    private struct Members {
        var position: UInt64
        /// The first step is always waiting. Later steps may be in `removed`.
        var steps: Deque<(sequence: UInt64, id: LimitEntry.ID)> = []
        var removed: Set<UInt64> = []
    }

    private struct Place: Comparable {
        let group: LimitDemand.Group
        let position: UInt64

        static func < (left: Place, right: Place) -> Bool {
            if left.group.isCompensation != right.group.isCompensation { return left.group.isCompensation }
            return (right.group.priority, left.position) < (left.group.priority, right.position)
        }
    }

    private var groups: [LimitDemand.Group: Members] = [:]
    /// The minimum is always current. Other places may belong to groups that have become empty.
    private var places: Heap<Place> = []

    var first: LimitEntry.ID? { places.min.flatMap { groups[$0.group]?.steps.first?.id } }

    mutating func append(_ entry: LimitEntry) {
        let position = entry.groupPosition ?? entry.sequence
        if groups[entry.group] == nil { places.insert(Place(group: entry.group, position: position)) }
        groups[entry.group, default: Members(position: position)].steps.append((entry.sequence, entry.id))
    }

    /// Removes a waiting step.
    /// - Parameter end: the group's new position, if the step was granted.
    /// - Returns: the group's new first step, if it must store the group's position for a restart.
    @discardableResult
    mutating func remove(
        _ entry: LimitEntry, movingGroupTo end: UInt64? = nil
    ) -> (id: LimitEntry.ID, position: UInt64)? {
        guard var members = groups.removeValue(forKey: entry.group) else { return nil }
        defer { dropStalePlaces() }
        let wasFirst = members.steps.first?.sequence == entry.sequence
        members.removed.insert(entry.sequence)
        while let step = members.steps.first, members.removed.remove(step.sequence) != nil {
            members.steps.removeFirst()
        }
        if 2 * members.removed.count > members.steps.count {
            let removed = exchange(&members.removed, with: [])
            members.steps.removeAll { removed.contains($0.sequence) }
        }
        guard let next = members.steps.first else { return nil }
        // A single group precedes all later groups whatever its position is.
        let hasRivals = !groups.isEmpty
        if let end, hasRivals {
            members.position = end
            places.insert(Place(group: entry.group, position: end))
        }
        groups[entry.group] = members
        return wasFirst && hasRivals ? (next.id, members.position) : nil
    }

    private mutating func dropStalePlaces() {
        if places.count > 2 * groups.count + 64 {
            places = Heap(groups.map { Place(group: $0.key, position: $0.value.position) })
        }
        while let place = places.min, groups[place.group]?.position != place.position { _ = places.popMin() }
    }
}
