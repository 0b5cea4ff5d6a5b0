/// The votes of one election.
struct Ballot: Sendable {
    var votesFor: [Raft.Member] = []
    var votesAgainst: [Raft.Member] = []
    /// The number of the disk write that stores the candidate's vote for itself. The vote counts only after
    /// this write completes.
    var selfVoteWrite: UInt64 = 0
    /// The extra time that a candidate with a slow disk gives the other voters to sync their votes.
    var graceTicks: Int = 0

    mutating func recordVote(_ member: Raft.Member, granted isGranted: Bool) {
        guard !votesFor.contains(member), !votesAgainst.contains(member) else { return }
        if isGranted { votesFor.append(member) } else { votesAgainst.append(member) }
    }
}

extension Raft {
    enum Campaign { case preElection, election, transfer }

    mutating func tick() {
        persistence.tick()
        guard role != .leader else { return tickLeader() }
        if isSyncingVote {
            // Rivals may have started in the same term meanwhile. None of them must time out before the
            // deciding voter has synced its vote, so allow for a disk that is twice as slow as this one.
            if role == .candidate {
                ballot.graceTicks = min(2 * persistence.pendingTicks, Settings.writeTicksMax)
            }
            return
        }
        if isAwaitingSlowVotes {
            ballot.graceTicks -= 1
            return
        }
        electionElapsed += 1
        guard electionElapsed >= electionDeadline, configuration.isVoter(id) else { return }
        campaign(mutations.contains(.noPreVote) ? .election : .preElection)
    }

    /// Whether a slow disk is holding back this replica's vote or its vote requests. Until they are sent, the
    /// replica neither starts nor supports another election, which would make them obsolete (D48).
    private var isSyncingVote: Bool { leader == nil && persistence.isSlow && !persistence.isHardStateDurable }

    private var isAwaitingSlowVotes: Bool { role == .candidate && ballot.graceTicks > 0 }

    /// Picks a random deadline between one and two election timeouts, which makes split votes rare.
    mutating func restartElectionTimer() {
        electionElapsed = 0
        electionDeadline = Int.random(in: settings.electionTicks..<2 * settings.electionTicks, using: &random)
    }

    /// Whether this replica has had contact with a leader within the election timeout (check-quorum).
    package var hasActiveLeader: Bool { leader != nil && electionElapsed < settings.electionTicks }

    mutating func campaign(_ kind: Campaign) {
        leader = nil
        if role != .preCandidate { timedOutBallot = role == .candidate ? ballot : nil }
        ballot = Ballot()
        restartElectionTimer()
        let others = configuration.voters.filter { $0 != id }
        switch kind {
        case .preElection:
            role = .preCandidate
            ballot.recordVote(id, granted: true)
            for member in others {
                send(.preVote(last: log.last), to: member, term: term + 1, afterSync: false)
            }
        case .election, .transfer:
            role = .candidate
            updateHardState(term + 1, vote: id)
            ballot.selfVoteWrite = persistence.nextWriteNumber
            // Request votes only after the candidate's own vote is durable. Otherwise it could restart,
            // campaign in the same term with a shorter log, and win with the votes from its first campaign.
            for member in others {
                send(.vote(last: log.last, transfer: kind == .transfer), to: member, afterSync: true)
            }
        }
        tallyVotes()
    }

    private mutating func updateHardState(_ term: Term, vote: Member?) {
        hardState = HardState(term: term, vote: vote)
        persistence.changeHardState()
    }

    mutating func becomeFollower(_ newTerm: Term, leader newLeader: Member?) {
        if newTerm > term {
            updateHardState(newTerm, vote: nil)
            incomingSnapshot = nil
        }
        if role == .leader { resign(to: newLeader) }
        role = .follower
        leader = newLeader
        restartElectionTimer()
    }

    mutating func receivePreVote(_ last: Position, from candidate: Member, term candidacy: Term) {
        guard !isSyncingVote, !isAwaitingSlowVotes else { return }
        let isGranted = candidacy > term && isUpToDate(last) && hasConfiguration
        // A granted pre-vote carries the proposed term. A rejection carries this replica's term, so that the
        // candidate can catch up.
        send(
            .preVoteResponse(granted: isGranted), to: candidate, term: isGranted ? candidacy : term,
            afterSync: true)
    }

    mutating func receiveVote(_ last: Position, from candidate: Member) {
        let isFree = hardState.vote == nil && leader == nil || mutations.contains(.votesTwice)
        let isGranted = (isFree || hardState.vote == candidate) && isUpToDate(last) && hasConfiguration
        if isGranted {
            restartElectionTimer()
            if hardState.vote != candidate { updateHardState(term, vote: candidate) }
        }
        send(.voteResponse(granted: isGranted), to: candidate, afterSync: true)
    }

    /// The election restriction: vote only for a log that is at least as up to date as the local log. This
    /// ensures that a leader has every committed entry.
    private func isUpToDate(_ last: Position) -> Bool {
        last >= log.last || mutations.contains(.votesForShorterLogs)
    }

    /// Whether this replica has ever stored a group configuration. A replica with an empty disk must not
    /// vote, because it has no log to compare with the candidate's.
    private var hasConfiguration: Bool {
        configuration != .empty || mutations.contains(.ignoresStores)
    }

    mutating func receiveBallot(from member: Member, granted: Bool) {
        ballot.recordVote(member, granted: granted)
        tallyVotes()
    }

    /// Counts a vote that arrives after the election has timed out (D48). The vote is still valid, because a
    /// pre-candidate has the same term, vote and log as it had as a candidate.
    mutating func receiveLateVote(from member: Member) {
        timedOutBallot?.recordVote(member, granted: true)
        guard let votes = timedOutBallot?.votesFor else { return }
        if configuration.voters.count(where: votes.contains) >= configuration.quorum { becomeLeader() }
    }

    /// Counts the votes. With a majority, a pre-candidate starts the real election and a candidate becomes
    /// the leader. If a majority is no longer possible, this replica becomes a follower.
    mutating func tallyVotes() {
        let voters = configuration.voters
        let granted = voters.count { ballot.votesFor.contains($0) }
        if granted >= configuration.quorum, !voters.isEmpty {
            switch role {
            case .preCandidate: campaign(.election)
            case .candidate: becomeLeader()
            case .follower, .leader: break
            }
        } else if voters.count(where: { ballot.votesAgainst.contains($0) }) > voters.count
            - configuration.quorum
        {
            becomeFollower(term, leader: nil)
        }
    }

    mutating func writePersisted(_ number: UInt64) {
        persistence.complete(number)
        if role == .candidate, number >= ballot.selfVoteWrite {
            ballot.recordVote(id, granted: true)
            tallyVotes()
        }
    }
}
