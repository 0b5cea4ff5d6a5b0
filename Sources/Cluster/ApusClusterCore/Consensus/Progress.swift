/// The leader's replication state for one follower or learner.
struct Progress: Sendable {
    /// How the leader currently sends entries to the follower.
    enum Mode: Sendable {
        /// Searches for the last entry that both logs share, with one append at a time. `sent` is true while
        /// an append awaits its response.
        case probe(sent: Bool)
        /// Pipelines appends. `inFlight` has the last index of each unacknowledged append, in ascending
        /// order.
        case replicate(inFlight: [Raft.Index])
        case snapshot(Transfer)
    }

    /// A snapshot transfer in progress. One chunk is in flight at a time.
    struct Transfer: Sendable {
        var snapshot: Raft.Snapshot
        /// The number of bytes that the follower has acknowledged.
        var offset = 0
        var isChunkSent = false
        /// The number of heartbeats since the chunk was sent. The chunk is resent only after two heartbeats,
        /// because otherwise every heartbeat response would trigger a duplicate.
        var heartbeatsSinceSend = 0
    }

    let member: Raft.Member
    /// The last index that is durable on the follower and matches the leader's log.
    var match: Raft.Index = 0
    /// The index of the next entry to send.
    var next: Raft.Index
    var mode = Mode.probe(sent: false)
    /// The number of ticks since the follower last responded. The large initial value makes a follower that
    /// has never responded count as inactive.
    var silentTicks = Int.max >> 1
    /// The latest `Leadership.round` that the follower has acknowledged.
    var round: UInt64 = 0
    /// The last commit index sent to the follower.
    var commitSent: Raft.Index = 0

    init(_ member: Raft.Member, next: Raft.Index) {
        self.member = member
        self.next = next
    }

    /// Handles an accepted append. `logStart` is the first index that the leader still retains.
    mutating func accept(match accepted: Raft.Index, logStart: Raft.Index) {
        match = max(match, accepted)
        next = max(next, match + 1)
        switch mode {
        case .probe:
            next = match + 1
            mode = .replicate(inFlight: [])
        case .replicate(let inFlight):
            mode = .replicate(inFlight: Array(inFlight.drop { $0 <= match }))
        case .snapshot(let transfer):
            if match + 1 >= logStart {
                next = match + 1
                mode = .replicate(inFlight: [])
            } else if match >= transfer.snapshot.position.index {
                // The log was compacted again during the transfer, so another snapshot is needed.
                next = match + 1
                mode = .probe(sent: false)
            }
        }
    }

    /// Handles a rejected append. `agreement` is the last index at which the two logs can match.
    mutating func reject(previous: Raft.Index, agreement: Raft.Index) {
        guard previous > match else { return }
        switch mode {
        case .probe:
            // Ignore late responses to earlier probes.
            guard previous + 1 == next else { return }
            next = max(match + 1, min(previous, agreement + 1))
            mode = .probe(sent: false)
        case .replicate:
            // An append was lost. Resume after the last acknowledged entry.
            next = match + 1
            mode = .probe(sent: false)
        case .snapshot: break
        }
    }

    mutating func handleResponse(_ response: Raft.SnapshotResponse) {
        guard case .snapshot(var transfer) = mode, response.position == transfer.snapshot.position,
            response.receivedBytes <= transfer.snapshot.state.count
        else { return }
        guard response.receivedBytes > transfer.offset || transfer.heartbeatsSinceSend > 1 else { return }
        transfer.offset = response.receivedBytes
        transfer.isChunkSent = false
        mode = .snapshot(transfer)
    }
}
