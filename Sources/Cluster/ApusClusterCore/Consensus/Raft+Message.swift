extension Raft {
    /// A message between Raft replicas.
    package struct Message: Hashable, Sendable {
        package var from: Member
        package var to: Member
        /// The sender's term. Pre-vote requests and granted pre-vote responses carry the term of the proposed
        /// election instead.
        package var term: Term
        package var body: Body

        package init(from: Member, to: Member, term: Term, body: Body) {
            self.from = from
            self.to = to
            self.term = term
            self.body = body
        }

        package enum Body: Hashable, Sendable {
            /// Asks whether the receiver would vote for a candidate whose log ends at `last`.
            case preVote(last: Position)
            case preVoteResponse(granted: Bool)
            /// Requests a vote. `transfer` is true for a leadership transfer, in which voters respond even
            /// though they have an active leader.
            case vote(last: Position, transfer: Bool)
            case voteResponse(granted: Bool)
            /// Replicates entries. An empty append is a heartbeat, which still checks that the logs match.
            case append(Append)
            case appendResponse(AppendResponse)
            case snapshot(SnapshotChunk)
            case snapshotResponse(SnapshotResponse)
            /// Instructs the target of a leadership transfer to start an election immediately.
            case timeoutNow
        }
    }

    /// An AppendEntries request. The follower accepts it only if its log contains `previous`.
    package struct Append: Hashable, Sendable {
        package var previous: Position
        package var entries: [Entry]
        package var commit: Index
        /// The leader's latest `Leadership.round`. The response echoes it.
        package var round: UInt64
    }

    package struct AppendResponse: Hashable, Sendable {
        package enum Result: Hashable, Sendable {
            /// The follower's log matches the leader's and is durable up to this index.
            case accepted(match: Index)
            /// The follower has no matching entry at `previous`. `hint` is the last position that can match.
            case rejected(previous: Index, hint: Position)
        }
        package var result: Result
        package var round: UInt64
    }

    /// A chunk of a snapshot, for a follower whose next entry has been compacted.
    package struct SnapshotChunk: Hashable, Sendable {
        package var position: Position
        package var configuration: Configuration
        package var stateBytes: Int
        package var offset: Int
        /// The chunk's data, which is empty if the leader is only requesting the follower's progress.
        package var bytes: [UInt8]
        package var round: UInt64
    }

    /// Reports the progress of a snapshot transfer. A complete snapshot is acknowledged with an
    /// `AppendResponse` instead.
    package struct SnapshotResponse: Hashable, Sendable {
        package var position: Position
        package var receivedBytes: Int
        package var round: UInt64
    }
}
