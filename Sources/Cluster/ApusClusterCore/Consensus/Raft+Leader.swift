/// The leader's volatile state, which is reset for each term.
struct Leadership: Sendable {
    /// All other members, in ascending order.
    var followers: [Progress] = []
    /// The number of the latest heartbeat round, which tests whether the followers are reachable now.
    var round: UInt64 = 0
    var transfer: Handover?
    var change: PendingVoterChange?
    var heartbeatElapsed = 0
    var isHeartbeatDue = false
    /// The size of the entries that are not committed.
    var uncommittedBytes = 0

    /// A leadership transfer in progress.
    struct Handover: Sendable {
        var target: Raft.Member
        var elapsedTicks = 0
        var hasSentTimeoutNow = false
    }

    /// A voter change that is deferred until a quorum of the new configuration has responded to a heartbeat.
    struct PendingVoterChange: Sendable {
        var token: UInt64
        var change: Raft.Change
        /// The heartbeat round that started when the change was requested. Only members that acknowledge this
        /// round or a later one count as reachable.
        var round: UInt64
        var elapsedTicks = 0
    }
}

extension Raft {
    mutating func becomeLeader() {
        role = .leader
        leader = id
        electionElapsed = 0
        leadership = Leadership()
        updateFollowers()
        if commitIndex < log.last.index {
            leadership.uncommittedBytes = log.entries(commitIndex + 1...log.last.index)
                .reduce(0) { $0 + $1.costBytes }
        }
        appendAsLeader(.noop)
    }

    /// Rejects the pending voter change, and clears the leader state.
    mutating func resign(to newLeader: Member?) {
        if let change = leadership.change { reject(change.token, .notLeader(leader: newLeader)) }
        leadership = Leadership()
    }

    mutating func tickLeader() {
        leadership.heartbeatElapsed += 1
        for place in leadership.followers.indices { leadership.followers[place].silentTicks += 1 }
        if leadership.heartbeatElapsed >= settings.heartbeatTicks { leadership.isHeartbeatDue = true }
        electionElapsed += 1
        if electionElapsed >= settings.electionTicks {
            electionElapsed = 0
            checkQuorum()
        }
        tickTransfer()
        tickChange()
    }

    /// Steps down if no quorum is responding. Such a leader cannot commit, and may have been replaced.
    private mutating func checkQuorum() {
        if activeVoterCount() < configuration.quorum, !mutations.contains(.noCheckQuorum) {
            becomeFollower(term, leader: nil)
        }
    }

    /// Counts the leader and the other voters that have responded within an election timeout. The follower
    /// `other` is not counted.
    func activeVoterCount(without other: Member? = nil) -> Int {
        1
            + leadership.followers.count {
                $0.silentTicks <= settings.electionTicks && configuration.isVoter($0.member)
                    && $0.member != other
            }
    }

    /// Whether an entry of the current term is committed. Only then is the leader's commit index known to be
    /// current.
    var hasCommittedInTerm: Bool { log.term(at: commitIndex) == term }

    @discardableResult
    mutating func appendAsLeader(_ payload: Entry.Payload) -> Position {
        let entry = Entry(position: Position(term: term, index: log.last.index + 1), payload: payload)
        append(entry)
        leadership.uncommittedBytes += entry.costBytes
        return entry.position
    }

    mutating func propose(_ proposals: [Proposal]) {
        for proposal in proposals {
            let token = proposal.token
            if role != .leader {
                reject(token, .notLeader(leader: leader))
            } else if leadership.transfer != nil {
                reject(token, .leadershipInTransfer)
            } else if proposal.command.count > settings.commandBytesMax {
                reject(token, .commandTooLong)
            } else if leadership.uncommittedBytes + proposal.command.count > settings.uncommittedBytesMax {
                reject(token, .tooMuchUncommitted)
            } else {
                let position = appendAsLeader(.command(proposal.command))
                output.acceptances.append(Acceptance(token: token, position: position))
            }
        }
    }

    /// Advances the commit index, processes the pending voter change, and sends entries to the followers.
    /// The leader calls this method after every event.
    mutating func advanceLeader() {
        advanceCommit()
        advanceChange()
        replicate()
    }

    /// Commits up to the last entry that a quorum of voters has synced. That entry must be from the current
    /// term, because an entry of an older term can still be overwritten (Raft, 5.4.2).
    private mutating func advanceCommit() {
        let own = mutations.contains(.countsUnsyncedEntries) ? log.last.index : persistence.durableIndex
        let others = leadership.followers.filter { configuration.isVoter($0.member) }.map(\.match)
        let index = (others + [own]).sorted(by: >)[configuration.quorum - 1]
        guard index > commitIndex, log.term(at: index) == term || mutations.contains(.commitsOlderTerms)
        else { return }
        leadership.uncommittedBytes -= log.entries(commitIndex + 1...index).reduce(0) { $0 + $1.costBytes }
        commitIndex = index
    }

    mutating func receive(_ response: AppendResponse, from member: Member) {
        let start = log.base.index + 1
        let last = log.last.index
        switch response.result {
        case .accepted(let match):
            guard match <= last else { return }
            update(member, round: response.round) { $0.accept(match: match, logStart: start) }
            completeTransfer()
        case .rejected(let previous, let hint):
            let agreement = log.lastPossibleMatch(with: hint, notBelow: 0).index
            update(member, round: response.round) { $0.reject(previous: previous, agreement: agreement) }
        }
    }

    mutating func receive(_ response: SnapshotResponse, from member: Member) {
        update(member, round: response.round) { $0.handleResponse(response) }
    }

    private mutating func update(_ member: Member, round: UInt64, _ change: (inout Progress) -> Void) {
        guard let place = leadership.followers.firstIndex(where: { $0.member == member }) else { return }
        leadership.followers[place].silentTicks = 0
        leadership.followers[place].round = max(leadership.followers[place].round, round)
        change(&leadership.followers[place])
    }

    /// Updates the follower list to match the configuration.
    mutating func updateFollowers() {
        let known = leadership.followers
        leadership.followers = configuration.members.filter { $0 != id }.map { member in
            known.first { $0.member == member } ?? Progress(member, next: log.last.index + 1)
        }
        if let target = leadership.transfer?.target, !configuration.isVoter(target) {
            leadership.transfer = nil
        }
    }
}
