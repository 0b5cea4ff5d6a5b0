import ApusBase

/// The sender or recipient of a control message. The raw value is its node ID.
package struct ControlPeer: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// A request from a node to a voter.
package struct ControlRequest: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        /// Commands to apply in one log entry. Each succeeds or fails independently.
        case commands([Command])
        /// Requests the map changes after the given version. If there are none yet, the voter delays its
        /// reply (long polling).
        case map(after: MapVersion)
        /// Changes the Raft membership.
        case voters(Raft.Change)
        case heartbeat(Heartbeat)
    }

    /// A unique ID, which the sender chooses and the reply repeats.
    package var id: UInt64
    package var body: Body

    package init(id: UInt64, body: Body) {
        self.id = id
        self.body = body
    }
}

/// A voter's reply to a `ControlRequest`.
package struct ControlReply: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        /// The outcome of each command, and the first map version that is guaranteed to include the commands'
        /// changes.
        case outcomes([Outcome], version: MapVersion)
        case map([MapUpdate])
        case votersChanged
        /// This voter is not the leader. Contains the leader, if it is known.
        case notLeader(NodeID?)
        /// The request could not be completed, and may or may not take effect. Contains the reason if Raft
        /// rejected the request.
        case unavailable(Raft.Rejection?)
    }

    package var id: UInt64
    package var body: Body

    package init(id: UInt64, body: Body) {
        self.id = id
        self.body = body
    }
}
