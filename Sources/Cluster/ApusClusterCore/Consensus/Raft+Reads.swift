/// The pending linearizable reads (Raft's ReadIndex).
///
/// A read waits for a confirmation round to start, then for a quorum to respond, and then for its index to be
/// applied. One round runs at a time, and covers all reads that arrived before it started.
struct ReadQueue: Sendable {
    struct IndexedRead: Sendable {
        var token: UInt64
        var index: Raft.Index
    }

    /// The number of the latest confirmation round: a heartbeat that verifies that a quorum still follows
    /// this leader.
    var round: UInt64 = 0
    var isRoundOpen = false
    var waitingTokens: [UInt64] = []
    /// The reads that wait for the current round, each with the commit index from when the round started.
    var unconfirmed: [IndexedRead] = []
    var confirmed: [IndexedRead] = []

    var allTokens: [UInt64] { confirmed.map(\.token) + unconfirmed.map(\.token) + waitingTokens }
    var count: Int { waitingTokens.count + unconfirmed.count + confirmed.count }

    mutating func takeReady(applied: Raft.Index) -> [UInt64] {
        guard !confirmed.isEmpty else { return [] }
        let ready = confirmed.filter { $0.index <= applied }
        confirmed.removeAll { $0.index <= applied }
        return ready.map(\.token)
    }
}

extension Raft {
    mutating func read(_ token: UInt64) {
        guard role == .leader else { return reject(token, .notLeader(leader: leader)) }
        guard leadership.reads.count < settings.readsMax else { return reject(token, .tooManyReads) }
        leadership.reads.waitingTokens.append(token)
    }

    /// Completes the open confirmation round if possible, and starts the next.
    ///
    /// A read is linearizable if the leader has committed an entry in its term, and a quorum confirms its
    /// leadership after the read arrived (Raft, section 8).
    mutating func advanceReads() {
        confirmRound()
        guard !leadership.reads.isRoundOpen, !leadership.reads.waitingTokens.isEmpty else { return }
        guard hasCommittedInTerm || mutations.contains(.readsBeforeOwnTerm) else { return }
        leadership.reads.round += 1
        leadership.reads.isRoundOpen = true
        leadership.reads.unconfirmed = leadership.reads.waitingTokens.map {
            ReadQueue.IndexedRead(token: $0, index: commitIndex)
        }
        leadership.reads.waitingTokens = []
        leadership.isHeartbeatDue = true
        confirmRound()
    }

    private mutating func confirmRound() {
        guard leadership.reads.isRoundOpen else { return }
        let round = leadership.reads.round
        let confirmations =
            1 + leadership.followers.count { $0.round >= round && configuration.isVoter($0.member) }
        guard confirmations >= configuration.quorum || mutations.contains(.readsWithoutRound) else { return }
        leadership.reads.isRoundOpen = false
        leadership.reads.confirmed += leadership.reads.unconfirmed
        leadership.reads.unconfirmed = []
    }
}
