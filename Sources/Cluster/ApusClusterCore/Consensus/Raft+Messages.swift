import ApusBase

extension Raft {
    mutating func receive(_ message: Message) {
        var message = message
        if mutations.contains(.ignoresStores) { message = withoutStores(message) }
        // Ignore messages that are addressed to a different node or disk (such as this node's previous disk),
        // and messages that this node sent.
        guard message.to == id, message.from.node != id.node else { return }
        guard reconcileTerm(message) else { return }
        switch message.body {
        case .preVote(let last):
            receivePreVote(last, from: message.from, term: message.term)
        case .preVoteResponse(let granted):
            guard role == .preCandidate, !granted || message.term == term + 1 else { return }
            receiveBallot(from: message.from, granted: granted)
        case .vote(let last, _):
            receiveVote(last, from: message.from)
        case .voteResponse(let granted):
            if role == .candidate {
                receiveBallot(from: message.from, granted: granted)
            } else if role == .preCandidate, granted {
                receiveLateVote(from: message.from)
            }
        case .append(let append):
            guard acceptLeader(message.from) else { return }
            receive(append, from: message.from)
        case .snapshot(let chunk):
            guard acceptLeader(message.from) else { return }
            receive(chunk, from: message.from)
        case .appendResponse(let response):
            guard role == .leader else { return }
            receive(response, from: message.from)
        case .snapshotResponse(let response):
            guard role == .leader else { return }
            receive(response, from: message.from)
        case .timeoutNow:
            guard role != .leader, configuration.isVoter(id) else { return }
            campaign(.transfer)
        }
    }

    /// Compares the message's term with the local term. Rejects a message from an older term. Adopts a newer
    /// term, except from a pre-vote request, a granted pre-vote response, or an ignored vote request.
    ///
    /// - Returns: Whether the message needs further processing.
    private mutating func reconcileTerm(_ message: Message) -> Bool {
        if message.term < term {
            rejectStaleMessage(message)
            return false
        }
        guard message.term > term else { return true }
        switch message.body {
        case .preVote, .vote(_, transfer: false):
            // Ignore the vote request while a leader is active, so that a partitioned or removed member
            // cannot force an election.
            if hasActiveLeader, !mutations.contains(.votesDespiteLeader) { return false }
            if case .preVote = message.body { return true }
            becomeFollower(message.term, leader: nil)
        case .preVoteResponse(granted: true):
            return true
        case .append, .snapshot:
            becomeFollower(message.term, leader: message.from)
        case .preVoteResponse, .vote, .voteResponse, .appendResponse, .snapshotResponse, .timeoutNow:
            becomeFollower(message.term, leader: nil)
        }
        return true
    }

    /// Responds with the current term, so that a deposed leader or an outdated candidate learns it.
    private mutating func rejectStaleMessage(_ message: Message) {
        switch message.body {
        case .append(let append):
            sendAppendResponse(message.from, .rejected(previous: append.previous.index, hint: log.last), 0)
        case .snapshot(let chunk):
            sendAppendResponse(message.from, .rejected(previous: chunk.position.index, hint: log.last), 0)
        case .preVote:
            send(.preVoteResponse(granted: false), to: message.from, afterSync: true)
        default: break
        }
    }

    /// Accepts the sender as the leader of the current term. If this replica is the leader of that term,
    /// records a fault and returns false.
    private mutating func acceptLeader(_ sender: Member) -> Bool {
        if role == .leader {
            fault = .twoLeaders(term)
            return false
        }
        if role == .follower {
            leader = sender
            electionElapsed = 0
        } else {
            becomeFollower(term, leader: sender)
        }
        return true
    }

    private func withoutStores(_ message: Message) -> Message {
        var message = message
        if message.to.node == id.node { message.to = id }
        let node = message.from.node
        message.from = configuration.members.first { $0.node == node } ?? message.from
        return message
    }
}
