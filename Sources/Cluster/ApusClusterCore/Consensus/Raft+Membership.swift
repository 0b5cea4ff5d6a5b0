extension Raft {
    /// Starts a single-member configuration change. Only one change can be in progress.
    ///
    /// The leader must first have committed an entry in its term. Otherwise two leaders with different
    /// uncommitted changes could commit with disjoint quorums (raft-dev, "bug in single-server membership
    /// changes", 2015).
    ///
    /// A voter change also waits for a heartbeat response from the new quorum. The change takes effect when
    /// it is appended, and only the new quorum can commit it. If a required voter had just failed
    /// permanently, the group would be blocked forever, although the old configuration could have continued.
    mutating func beginChange(_ token: UInt64, _ change: Change) {
        if let reason = rejection(for: change) { return reject(token, reason) }
        switch configuration.applying(change) {
        case .failure(let reason): reject(token, reason)
        case .success(let next) where next.voters == configuration.voters || skipsQuorumCheck:
            appendConfiguration(token, next)
        case .success:
            leadership.round += 1
            leadership.isHeartbeatDue = true
            leadership.change = Leadership.PendingVoterChange(
                token: token, change: change, round: leadership.round)
        }
    }

    private var skipsQuorumCheck: Bool {
        !mutations.isDisjoint(with: [.changesWithoutQuorum, .changesInParallel, .changesBeforeOwnTerm])
    }

    /// Appends the pending change once a quorum of the new voters has responded.
    mutating func advanceChange() {
        guard let pending = leadership.change, let next = pendingConfiguration else { return }
        let answered = leadership.followers.count { next.isVoter($0.member) && $0.round >= pending.round }
        guard answered + 1 >= next.quorum else { return }
        leadership.change = nil
        if let reason = rejection(for: pending.change) { return reject(pending.token, reason) }
        appendConfiguration(pending.token, next)
    }

    /// The configuration that the pending change would produce.
    package var pendingConfiguration: Configuration? {
        guard let pending = leadership.change,
            case .success(let next) = configuration.applying(pending.change)
        else { return nil }
        return next
    }

    mutating func tickChange() {
        leadership.change?.elapsedTicks += 1
        guard let pending = leadership.change, pending.elapsedTicks > settings.electionTicks else { return }
        leadership.change = nil
        reject(pending.token, .quorumSilent)
    }

    private mutating func appendConfiguration(_ token: UInt64, _ next: Configuration) {
        let position = appendAsLeader(.configuration(next))
        updateFollowers()
        output.acceptances.append(Acceptance(token: token, position: position))
    }

    private func rejection(for change: Change) -> Rejection? {
        guard role == .leader else { return .notLeader(leader: leader) }
        guard leadership.transfer == nil else { return .leadershipInTransfer }
        guard hasCommittedInTerm || mutations.contains(.changesBeforeOwnTerm) else {
            return .termNotCommitted
        }
        let isFree = leadership.change == nil && log.configurationIndex <= commitIndex
        guard isFree || mutations.contains(.changesInParallel) else { return .changeInFlight }
        switch change {
        case .addLearner: return nil
        case .remove(let member):
            guard member != id else { return .isLeader }
            guard configuration.isVoter(member) else { return nil }
            // Require an active majority of the remaining voters, because only they can commit the removal.
            // Otherwise the group would be blocked, even if the removed voter is reachable.
            let remaining = configuration.voters.count - 1
            // Skip this check if a test has injected the `changesBeforeOwnTerm` bug, which requires the
            // leader to act before any follower has responded.
            let isTried = mutations.contains(.changesBeforeOwnTerm)
            return isTried || activeVoterCount(without: member) > remaining / 2 ? nil : .quorumSilent
        case .promote(let member):
            // Promote only a learner that has caught up. A lagging voter would block commits if another voter
            // failed.
            guard let progress = leadership.followers.first(where: { $0.member == member }),
                configuration.learners.contains(member)
            else { return .notALearner }
            guard progress.match >= commitIndex, progress.silentTicks <= settings.electionTicks else {
                return .learnerBehind
            }
            // Require the active voters, including the promoted member, to be a majority of the enlarged
            // group.
            return activeVoterCount() + 1 > (configuration.voters.count + 1) / 2 ? nil : .quorumSilent
        }
    }
}
