import ApusBase

extension Raft {
    /// The members of the Raft group: voters, and learners, which only receive the log.
    package struct Configuration: Hashable, Sendable {
        package static let membersMax = 32

        /// The voting members, in ascending order.
        package private(set) var voters: [Member]
        /// The non-voting members, in ascending order.
        package private(set) var learners: [Member]

        /// The configuration of a replica that has never joined a Raft group.
        package static let empty = Configuration(sortedVoters: [], sortedLearners: [])

        /// Returns nil if there are too many members, or if a node appears twice, even with different stores.
        package init?(voters: [Member], learners: [Member] = []) {
            let nodes = (voters + learners).map(\.node).sorted()
            guard nodes.count <= Self.membersMax, zip(nodes, nodes.dropFirst()).allSatisfy({ $0 < $1 })
            else { return nil }
            self.init(sortedVoters: voters.sorted(), sortedLearners: learners.sorted())
        }

        private init(sortedVoters: [Member], sortedLearners: [Member]) {
            voters = sortedVoters
            learners = sortedLearners
        }

        /// Voters and learners, in ascending order.
        package var members: [Member] { (voters + learners).sorted() }

        /// The size of a majority of the voters. Any two majorities overlap.
        package var quorum: Int { voters.count / 2 + 1 }

        package func isVoter(_ member: Member) -> Bool { voters.contains(member) }

        /// Returns the configuration after a change, or the reason why the change is invalid.
        ///
        /// A change adds or removes at most one voter, so every old quorum overlaps every new quorum.
        func applying(_ change: Change) -> Result<Configuration, Rejection> {
            var voters = voters
            var learners = learners
            switch change {
            case .addLearner(let member):
                learners.append(member)
            case .promote(let member):
                guard learners.contains(member) else { return .failure(.notALearner) }
                learners.removeAll { $0 == member }
                voters.append(member)
            case .remove(let member):
                guard members.contains(member) else { return .failure(.notAMember) }
                voters.removeAll { $0 == member }
                learners.removeAll { $0 == member }
            }
            guard let next = Configuration(voters: voters, learners: learners) else {
                return .failure(members.count < Self.membersMax ? .nodeIsAMember : .tooManyMembers)
            }
            return .success(next)
        }
    }

    /// A configuration change that adds, promotes or removes one member.
    package enum Change: Hashable, Sendable {
        /// Adds a member that receives the log but does not vote.
        case addLearner(Member)
        /// Promotes a learner to a voter. The learner must have caught up with the committed log.
        case promote(Member)
        /// Removes a voter or learner. A leader must transfer leadership before it can be removed.
        case remove(Member)
    }
}
