extension Raft {
    /// Starts a leadership transfer. The leader rejects proposals, and sends `timeoutNow` once the target has
    /// the whole log (Ongaro's thesis, 3.10).
    mutating func transfer(_ token: UInt64, to target: Member) {
        guard role == .leader else { return reject(token, .notLeader(leader: leader)) }
        guard target != id else { return reject(token, .isLeader) }
        guard configuration.isVoter(target) else { return reject(token, .notAVoter) }
        guard leadership.transfer == nil else { return reject(token, .leadershipInTransfer) }
        leadership.transfer = Leadership.Handover(target: target)
        completeTransfer()
    }

    mutating func completeTransfer() {
        guard let transfer = leadership.transfer, !transfer.hasSentTimeoutNow,
            let progress = leadership.followers.first(where: { $0.member == transfer.target }),
            progress.match == log.last.index
        else { return }
        leadership.transfer?.hasSentTimeoutNow = true
        send(.timeoutNow, to: transfer.target, afterSync: false)
    }

    /// Aborts a transfer that has not completed within an election timeout.
    mutating func tickTransfer() {
        guard role == .leader, leadership.transfer != nil else { return }
        leadership.transfer?.elapsedTicks += 1
        if let elapsed = leadership.transfer?.elapsedTicks, elapsed >= settings.electionTicks {
            leadership.transfer = nil
        }
    }
}
