extension Raft {
    package enum Event: Sendable {
        /// Advances logical time. The driver chooses the interval.
        case tick
        case message(Message)
        /// Appends commands to the log. Commands in one event are replicated as a batch.
        case propose([Proposal])
        case change(token: UInt64, Change)
        /// Transfers leadership to another voter without waiting for an election timeout.
        case transfer(token: UInt64, to: Member)
        /// Replaces the log up to and including the given index with a snapshot. `state` is the encoded state
        /// machine at that index.
        case compact(through: Index, state: [UInt8])
        /// Reports that all writes up to and including the given `Write.number` are synced to disk.
        case persisted(UInt64)
    }

    /// A command, and the token that identifies it in the output.
    package struct Proposal: Hashable, Sendable {
        package var token: UInt64
        package var command: [UInt8]
    }

    /// The reason why a request was rejected. A retry, later or on another node, may succeed.
    package enum Rejection: Error, Hashable, Sendable {
        case notLeader(leader: Member?)
        case commandTooLong
        case tooMuchUncommitted
        /// Never sent. The case reserves its tag in the wire format.
        case tooManyReads
        case leadershipInTransfer
        /// The leader has not yet committed an entry of its own term.
        case termNotCommitted
        /// The previous membership change is not committed yet.
        case changeInFlight
        case notAMember
        case notAVoter
        case notALearner
        /// The learner lacks entries that are committed.
        case learnerBehind
        /// The node is already a member. To add it with a new store, first remove the existing member.
        case nodeIsAMember
        case tooManyMembers
        /// The request would remove the leader, or transfer leadership to the current leader.
        case isLeader
        /// Too few voters of the new configuration are responding to form a quorum.
        case quorumSilent
    }
}
