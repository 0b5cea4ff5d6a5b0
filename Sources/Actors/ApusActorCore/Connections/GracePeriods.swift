import ApusBase
import ApusProtocol
import DequeModule

/// Tracks when to close each connection whose client is unreachable. All grace periods must have the same
/// length, so that deadlines are added in ascending order.
package struct GracePeriods: Sendable {
    private var deadlines: [ConnectionID: Timestamp] = [:]
    /// The deadlines in ascending order. Entries that no longer match `deadlines` were cancelled.
    private var queue: Deque<(id: ConnectionID, deadline: Timestamp)> = []

    package init() {}

    package var nextDeadline: Timestamp? { queue.first?.deadline }

    package mutating func start(_ id: ConnectionID, until deadline: Timestamp) {
        deadlines[id] = deadline
        queue.append((id, deadline))
        dropCancelled()
    }

    package mutating func cancel(_ id: ConnectionID) {
        if deadlines.removeValue(forKey: id) != nil { dropCancelled() }
    }

    /// Returns the connections whose grace period has expired. Call `cancel` to remove them.
    package func expiredIDs(at time: Timestamp, limit: Int) -> [ConnectionID] {
        Array(
            queue.lazy.prefix { $0.deadline <= time }.filter { deadlines[$0.id] == $0.deadline }.map(\.id)
                .prefix(limit))
    }

    private mutating func dropCancelled() {
        while let first = queue.first, deadlines[first.id] != first.deadline { queue.removeFirst() }
        guard queue.count > 64 + 2 * deadlines.count else { return }
        var seen: Set<ConnectionID> = []
        queue = queue.filter { deadlines[$0.id] == $0.deadline && seen.insert($0.id).inserted }
    }
}
