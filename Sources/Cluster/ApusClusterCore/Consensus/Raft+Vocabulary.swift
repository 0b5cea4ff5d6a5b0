import ApusBase

extension Raft {
    /// A period with at most one leader. The first term is 1.
    package typealias Term = UInt64

    /// An index in the replicated log. The first entry has index 1.
    package typealias Index = UInt64

    /// A member's identity: a node and its formatted disk.
    ///
    /// A voter whose disk was replaced has lost its votes and entries. Its new store ID makes it a different
    /// member, which counts toward no quorum until it is added (R12).
    package typealias Member = ReplicaID

    /// The term and index of an entry. The log with the greater last position is more up to date (Raft,
    /// 5.4.1).
    package struct Position: Hashable, Comparable, Sendable {
        package var term: Term
        package var index: Index

        /// The largest valid term or index. The limit prevents overflow.
        static let numberMax: UInt64 = 1 << 62

        /// The position before the first entry.
        package static let zero = Position(term: 0, index: 0)

        package static func < (a: Self, b: Self) -> Bool { (a.term, a.index) < (b.term, b.index) }
    }

    /// One entry of the replicated log.
    package struct Entry: Hashable, Sendable {
        package enum Payload: Hashable, Sendable {
            /// A leader's first entry in its term. Committing it also commits all earlier entries.
            case noop
            /// Bytes for the state machine.
            case command([UInt8])
            /// A new configuration, which takes effect as soon as it is appended.
            case configuration(Configuration)
        }

        package var position: Position
        package var payload: Payload

        package var term: Term { position.term }
        package var index: Index { position.index }

        /// The approximate size of the entry in memory and in a message.
        var costBytes: Int {
            switch payload {
            case .noop: 24
            case .command(let bytes): 24 + bytes.count
            case .configuration(let configuration): 24 + 24 * configuration.members.count
            }
        }
    }

    package enum Role: Hashable, Sendable {
        case follower
        /// The replica is running a pre-vote, which checks whether it could win an election before it
        /// increments its term.
        case preCandidate
        case candidate
        case leader
    }
}
