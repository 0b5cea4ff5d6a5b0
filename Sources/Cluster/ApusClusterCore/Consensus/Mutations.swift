/// Deliberate protocol bugs, which tests enable to verify that they detect them. Always empty in production.
package struct Mutations: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Responses are sent before the state that they acknowledge is durable.
    package static let respondsBeforeWrite = Mutations(rawValue: 1 << 0)
    /// A leader counts itself toward the quorum for entries that it has not synced.
    package static let countsUnsyncedEntries = Mutations(rawValue: 1 << 1)
    /// A leader commits an entry of an older term as soon as a quorum has it (Raft paper, figure 8).
    package static let commitsOlderTerms = Mutations(rawValue: 1 << 2)
    /// A voter forgets that it voted in the term.
    package static let votesTwice = Mutations(rawValue: 1 << 3)
    /// A voter grants its vote to a candidate whose log is older than its own.
    package static let votesForShorterLogs = Mutations(rawValue: 1 << 4)
    package static let noPreVote = Mutations(rawValue: 1 << 5)
    /// A leader does not step down when it loses contact with a quorum.
    package static let noCheckQuorum = Mutations(rawValue: 1 << 6)
    /// Voters process vote requests even though they have an active leader.
    package static let votesDespiteLeader = Mutations(rawValue: 1 << 7)
    /// A leader changes the membership before it has committed an entry in its term.
    package static let changesBeforeOwnTerm = Mutations(rawValue: 1 << 10)
    /// A membership change starts while another is uncommitted.
    package static let changesInParallel = Mutations(rawValue: 1 << 11)
    /// Voters are identified by node ID alone, so a node with a replaced disk still counts as the same voter.
    package static let ignoresStores = Mutations(rawValue: 1 << 12)
    /// A follower truncates its log even when the appended entries match those it already has.
    package static let truncatesMatching = Mutations(rawValue: 1 << 13)
    /// A follower commits entries that are not known to match the leader's log.
    package static let commitsUnmatched = Mutations(rawValue: 1 << 14)
    /// The voters change without a check that the new quorum is reachable.
    package static let changesWithoutQuorum = Mutations(rawValue: 1 << 15)
}
