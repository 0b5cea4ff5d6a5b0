import ApusBase

extension Raft.Rejection: WireValue {
    private static let casesWithoutValue: [Self] = [
        .commandTooLong, .tooMuchUncommitted, .tooManyReads, .leadershipInTransfer, .termNotCommitted,
        .changeInFlight, .notAMember, .notAVoter, .notALearner, .learnerBehind, .nodeIsAMember,
        .tooManyMembers, .isLeader, .quorumSilent,
    ]

    /// The first byte of an encoded rejection. Never reuse a value.
    private var tag: UInt8 {
        switch self {
        case .notLeader: 1
        case .commandTooLong: 2
        case .tooMuchUncommitted: 3
        case .tooManyReads: 4
        case .leadershipInTransfer: 5
        case .termNotCommitted: 6
        case .changeInFlight: 7
        case .notAMember: 8
        case .notAVoter: 9
        case .notALearner: 10
        case .learnerBehind: 11
        case .nodeIsAMember: 12
        case .tooManyMembers: 13
        case .isLeader: 14
        case .quorumSilent: 15
        }
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        let tag: UInt8 = try reader.byte()
        if tag == 1 {
            self = .notLeader(leader: try reader.optionalValue())
        } else if let rejection = Self.casesWithoutValue.first(where: { $0.tag == tag }) {
            self = rejection
        } else {
            throw .unknown(what: "refusal", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.byte(tag)
        if case .notLeader(let leader) = self { writer.optionalValue(leader) }
    }
}
