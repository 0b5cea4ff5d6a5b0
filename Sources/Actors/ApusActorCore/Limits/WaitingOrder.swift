import DequeModule
import HeapModule

/// The order in which a limit grants the steps that wait in memory.
///
/// Each group is a queue in order of arrival. Groups of equal priority are served round-robin: the group with
/// the lowest position is next, and moves to the end after each grant.
struct WaitingOrder: Sendable {
    private struct GroupQueue {
        var position: UInt64
        /// The group's steps in arrival order. Removed steps stay here, marked in `removedSequences`, until
        /// they reach the front or the queue is compacted.
        var steps: Deque<(sequence: UInt64, id: LimitEntry.ID)> = []
        var removedSequences: Set<UInt64> = []

        /// Removes a step in amortized constant time. Afterwards, the first of `steps` is still waiting.
        mutating func remove(_ sequence: UInt64) {
            removedSequences.insert(sequence)
            while let first = steps.first, removedSequences.contains(first.sequence) {
                removedSequences.remove(first.sequence)
                steps.removeFirst()
            }
            let isMostlyRemoved = 2 * removedSequences.count > steps.count
            if isMostlyRemoved {
                let removed = exchange(&removedSequences, with: [])
                steps.removeAll { removed.contains($0.sequence) }
            }
        }
    }

    private struct GroupRank: Comparable {
        let group: LimitDemand.Group
        let position: UInt64

        static func < (left: GroupRank, right: GroupRank) -> Bool {
            if left.group.isCompensation != right.group.isCompensation { return left.group.isCompensation }
            if left.group.priority != right.group.priority {
                return left.group.priority > right.group.priority
            }
            return left.position < right.position
        }
    }

    /// Keeps a small heap from being rebuilt often.
    private static let staleRankAllowance: Int = 64

    private var groups: [LimitDemand.Group: GroupQueue] = [:]
    /// A heap of the groups in grant order. Entries for groups that have moved or become empty are removed
    /// lazily, but the minimum is always current.
    private var ranks: Heap<GroupRank> = []

    var first: LimitEntry.ID? { ranks.min.flatMap { groups[$0.group]?.steps.first?.id } }

    /// The number of steps. Computing it visits every group.
    var count: Int { groups.values.reduce(0) { $0 + $1.steps.count - $1.removedSequences.count } }

    var firstOfEachGroup: [LimitEntry.ID] { groups.values.compactMap { $0.steps.first?.id } }

    func position(of group: LimitDemand.Group) -> UInt64? { groups[group]?.position }

    /// Adds a step to the end of its group. The first step of a group determines the group's position.
    mutating func append(_ entry: LimitEntry) {
        let position = entry.groupPosition ?? entry.sequence
        if groups[entry.group] == nil { ranks.insert(GroupRank(group: entry.group, position: position)) }
        groups[entry.group, default: GroupQueue(position: position)].steps.append((entry.sequence, entry.id))
    }

    /// Removes a waiting step. If the step was granted a slot, pass the last round-robin position as `end` to
    /// move the step's group behind the other groups. Pass `hasBacklog` if there may be other groups on disk.
    ///
    /// - Returns: The group's new first step, if it must store the group's position.
    mutating func remove(_ entry: LimitEntry, movingGroupTo end: UInt64?, hasBacklog: Bool) -> LimitEntry.ID?
    {
        guard var members = groups.removeValue(forKey: entry.group) else { return nil }
        defer { dropStaleRanks() }
        let wasFirst = members.steps.first?.sequence == entry.sequence
        members.remove(entry.sequence)
        guard let next = members.steps.first else { return nil }
        // Skip repositioning if this is the only group, because any group that arrives later is placed after
        // it anyway.
        let hasRivals = hasBacklog || !groups.isEmpty
        if let end, hasRivals {
            members.position = end
            ranks.insert(GroupRank(group: entry.group, position: end))
        }
        groups[entry.group] = members
        return wasFirst && hasRivals ? next.id : nil
    }

    /// Makes the heap's minimum current, and rebuilds the heap if most of its entries are stale.
    private mutating func dropStaleRanks() {
        if ranks.count > 2 * groups.count + Self.staleRankAllowance {
            ranks = Heap(groups.map { GroupRank(group: $0.key, position: $0.value.position) })
        }
        while let rank = ranks.min, groups[rank.group]?.position != rank.position {
            _ = ranks.popMin()
        }
    }
}
