extension Raft {
    /// Sends each follower its missing entries, subject to flow control. Sends a snapshot if those entries
    /// are compacted, or a heartbeat if one is due and nothing else was sent.
    mutating func replicate() {
        let isHeartbeat = leadership.isHeartbeatDue
        if isHeartbeat { (leadership.isHeartbeatDue, leadership.heartbeatElapsed) = (false, 0) }
        for followerIndex in leadership.followers.indices {
            if log.term(at: leadership.followers[followerIndex].next - 1) == nil {
                beginSnapshot(followerIndex)
            }
            let sent = sendPending(followerIndex)
            if isHeartbeat, !sent { sendHeartbeat(followerIndex) }
        }
    }

    private mutating func sendPending(_ followerIndex: Int) -> Bool {
        switch leadership.followers[followerIndex].mode {
        case .snapshot(let transfer):
            guard !transfer.isChunkSent else { return false }
            sendChunk(followerIndex, transfer)
            return true
        case .probe(let sent):
            guard !sent else { return false }
            leadership.followers[followerIndex].mode = .probe(sent: true)
            sendAppend(followerIndex, nextEntries(followerIndex))
            return true
        case .replicate(let inFlight):
            return pipelineAppends(followerIndex, inFlight)
        }
    }

    private mutating func pipelineAppends(_ followerIndex: Int, _ before: [Index]) -> Bool {
        var inFlight = before
        while inFlight.count < settings.appendsInFlightMax {
            let entries = nextEntries(followerIndex)
            guard let last = entries.last else { break }
            sendAppend(followerIndex, entries)
            leadership.followers[followerIndex].next = last.index + 1
            inFlight.append(last.index)
        }
        guard inFlight.count == before.count else {
            leadership.followers[followerIndex].mode = .replicate(inFlight: inFlight)
            return true
        }
        // No entries were sent. If the commit index has advanced, send an empty append so that the follower
        // can apply entries immediately.
        let follower = leadership.followers[followerIndex]
        guard follower.commitSent < commitIndex, follower.commitSent < follower.next - 1 else { return false }
        sendAppend(followerIndex, [])
        return true
    }

    private func nextEntries(_ followerIndex: Int) -> [Entry] {
        log.entries(from: leadership.followers[followerIndex].next, bytesMax: settings.appendBytesMax)
    }

    /// Sends an append without waiting for the leader's own disk write. This is safe because the message does
    /// not imply that the entries are durable on the leader.
    private mutating func sendAppend(_ followerIndex: Int, _ entries: [Entry]) {
        let follower = leadership.followers[followerIndex]
        let previous = Position(term: log.term(at: follower.next - 1) ?? 0, index: follower.next - 1)
        let append = Append(
            previous: previous, entries: entries, commit: commitIndex, round: leadership.round)
        leadership.followers[followerIndex].commitSent = min(
            commitIndex, previous.index + Index(entries.count))
        send(.append(append), to: follower.member, afterSync: false)
    }

    private mutating func sendHeartbeat(_ followerIndex: Int) {
        guard case .snapshot(var transfer) = leadership.followers[followerIndex].mode else {
            return sendAppend(followerIndex, [])
        }
        transfer.heartbeatsSinceSend += 1
        leadership.followers[followerIndex].mode = .snapshot(transfer)
        send(
            .snapshot(chunk(of: transfer, bytes: [])), to: leadership.followers[followerIndex].member,
            afterSync: false)
    }

    private mutating func beginSnapshot(_ followerIndex: Int) {
        if case .snapshot = leadership.followers[followerIndex].mode { return }
        leadership.followers[followerIndex].mode = .snapshot(Progress.Transfer(snapshot: snapshot))
    }

    private mutating func sendChunk(_ followerIndex: Int, _ before: Progress.Transfer) {
        var transfer = before
        transfer.isChunkSent = true
        transfer.heartbeatsSinceSend = 0
        leadership.followers[followerIndex].mode = .snapshot(transfer)
        let state = transfer.snapshot.state
        let end = min(state.count, transfer.offset + settings.snapshotChunkBytes)
        send(
            .snapshot(chunk(of: transfer, bytes: Array(state[transfer.offset..<end]))),
            to: leadership.followers[followerIndex].member, afterSync: false)
    }

    private func chunk(of transfer: Progress.Transfer, bytes: [UInt8]) -> SnapshotChunk {
        SnapshotChunk(
            position: transfer.snapshot.position, configuration: transfer.snapshot.configuration,
            stateBytes: transfer.snapshot.state.count, offset: transfer.offset, bytes: bytes,
            round: leadership.round)
    }
}
