import ApusBase

/// A snapshot of the failure detector's view of another node.
package struct MemberView: Hashable, Sendable {
    package var state: MemberState
    /// The incarnation to which the state applies.
    package var incarnation: Incarnation
    /// The wall-clock time of the last state change, for display.
    package var changedAt: Timestamp
    /// The time since the last state change, on a monotonic clock.
    package var age: Duration
    /// The node's latest self-reported metadata.
    package var meta: NodeMeta
    /// Whether the node is in the local partition map.
    package var isListed: Bool
    /// The nodes known to have probed this member without getting a response. Empty while the member is
    /// alive.
    package var accusers: [NodeID]
}

extension Swim {
    /// Returns whether this incarnation of the node is suspect, is unreachable or has left. Returns false for
    /// an unknown incarnation.
    package func isSuspected(_ node: NodeID, _ incarnation: Incarnation) -> Bool {
        members[node].map { $0.incarnation == incarnation && $0.state != .alive } ?? false
    }

    /// Returns this node's view of all other known nodes.
    ///
    /// - Parameters:
    ///   - now: The current time on the clock that is passed to `handle`.
    ///   - wall: The current wall-clock time.
    package func views(now: Duration, wall: Timestamp) -> [NodeID: MemberView] {
        members.mapValues { member in
            let age = max(.zero, now - member.changedAt)
            let micros = UInt64(age.wholeMicroseconds)
            return MemberView(
                state: member.state, incarnation: member.incarnation,
                changedAt: Timestamp(rawValue: wall.rawValue > micros ? wall.rawValue - micros : 0), age: age,
                meta: member.meta, isListed: member.isListed, accusers: member.accusers)
        }
    }
}
