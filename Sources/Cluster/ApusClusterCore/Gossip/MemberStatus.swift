import ApusBase

/// A member's state according to gossip. It is only a hint: the control plane decides whether a node is down.
package enum MemberState: UInt8, CaseIterable, Hashable, Comparable, Sendable {
    case alive = 1
    /// The member failed a probe, and can still refute the suspicion.
    case suspect = 2
    /// The member did not refute a suspicion in time. There is no dead state, because only the control plane
    /// declares nodes down.
    case unreachable = 3
    /// The member announced its shutdown.
    case left = 4

    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The status of one incarnation of a member, ordered by precedence.
///
/// The greater status wins regardless of arrival order, so nodes that receive the same updates agree. A later
/// incarnation overrides an earlier one. Within an incarnation, `left` is final, and otherwise `alive(i)` <
/// `suspect(i)` < `unreachable(i)` < `alive(i + 1)`. Only the member itself increments its SWIM incarnation
/// `i`, so an unreachable member recovers only by refuting or restarting (Das, Gupta and Motivala, "SWIM",
/// 2002, 4.2).
package struct MemberStatus: Hashable, Comparable, Sendable {
    /// The incarnation to which the status applies.
    package var incarnation: Incarnation
    /// A counter that the process increments to refute a suspicion.
    package var swimIncarnation: UInt64
    package var state: MemberState

    package init(_ state: MemberState, _ incarnation: Incarnation, _ swimIncarnation: UInt64) {
        self.state = state
        self.incarnation = incarnation
        self.swimIncarnation = swimIncarnation
    }

    package static func < (a: Self, b: Self) -> Bool {
        guard a.incarnation == b.incarnation else { return a.incarnation < b.incarnation }
        guard (a.state == .left) == (b.state == .left) else { return b.state == .left }
        return (a.swimIncarnation, a.state) < (b.swimIncarnation, b.state)
    }
}

/// The failure detector's record of another node.
package struct Member: Hashable, Sendable {
    static let accusersMax = 8

    package internal(set) var status: MemberStatus
    /// The time of the last state change, on the clock that is passed to `Swim.handle`.
    package internal(set) var changedAt: Duration
    package internal(set) var meta = NodeMeta()
    /// Whether the node is in the partition map. Nodes known only through gossip are not selected for probes
    /// or gossip.
    package internal(set) var isListed: Bool
    /// Up to `accusersMax` nodes that independently reported this member as suspect or unreachable.
    package internal(set) var accusers: [NodeID] = []

    package var state: MemberState { status.state }
    package var incarnation: Incarnation { status.incarnation }
    var isAliveOrSuspect: Bool { state <= .suspect }

    /// Records that `accuser` suspects this member. Returns false if it is already recorded or the list is
    /// full.
    mutating func add(_ accuser: NodeID) -> Bool {
        guard !accusers.contains(accuser), accusers.count < Self.accusersMax else { return false }
        accusers.append(accuser)
        return true
    }
}
