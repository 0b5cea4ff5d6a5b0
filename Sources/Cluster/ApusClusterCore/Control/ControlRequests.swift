import ApusBase

/// The pending requests of a `ControlClient`. It selects their voter, and handles redirects and timeouts.
struct ControlRequests: Sendable {
    typealias Effect = ControlClient.Effect

    enum Purpose: Hashable {
        case register, confirm, map
        case command(UInt64)
        /// An empty request that verifies that this node can receive replies from the leader. Holds the token
        /// and commands to propose after the reply arrives.
        case leaderCheck(UInt64, [Command])
        case voters(UInt64)
        case handover(PartitionID)
    }

    private struct PendingRequest {
        var purpose: Purpose
        var request: ControlRequest
        var ticksLeft: Int
        var ageTicks: Int = 0
        /// The recipient, or nil if the request waits to be sent to another voter at the next tick.
        var peer: ControlPeer?
        var wasRedirected = false
    }

    /// The ticks without a reply from a request's voter after which the request times out, and the client
    /// switches to another voter.
    static let replyTimeoutTicks = 30
    static let mapTimeoutTicks = 60
    /// The maximum number of pending requests.
    static let queueMax = 4_096

    var voterSelector: VoterSelector
    private var nextID: UInt64
    private var pending: [UInt64: PendingRequest] = [:]

    init(voters: [ControlPeer], firstID: UInt64) {
        voterSelector = .init(voters)
        nextID = firstID
    }

    var isProposing: Bool {
        pending.values.contains {
            switch $0.purpose {
            case .command, .leaderCheck: true
            default: false
            }
        }
    }

    func isWaiting(for purpose: Purpose) -> Bool { pending.values.contains { $0.purpose == purpose } }

    mutating func tick(_ effects: inout [Effect]) {
        for id in pending.keys.sorted() {
            pending[id]?.ticksLeft -= 1
            pending[id]?.ageTicks += 1
            guard let request = pending[id] else { continue }
            if request.ticksLeft <= 0 || request.ageTicks >= Raft.Settings.writeTicksMax {
                abandon(id, &effects)
            } else if request.peer == nil {
                send(id, &effects)
            }
        }
    }

    /// Returns the purpose of the request that a reply completes successfully, if any.
    mutating func receive(_ reply: ControlReply, _ peer: ControlPeer, _ effects: inout [Effect]) -> Purpose? {
        guard let request = pending[reply.id] else { return nil }
        switch reply.body {
        case .notLeader(let leader):
            // Ignore a late reply from an earlier recipient of this request.
            if request.peer == peer { redirect(reply.id, to: leader, &effects) }
        case .unavailable:
            pending[reply.id] = nil
            voterSelector.switchVoter(from: peer)
            fail(request.purpose, &effects)
        case .map:
            extendTimeouts(at: peer)
            return pending.removeValue(forKey: reply.id)?.purpose
        case .votersChanged, .outcomes: return pending.removeValue(forKey: reply.id)?.purpose
        }
        return nil
    }

    /// Keeps waiting for a voter that responds to the long poll for the map, which it does every second. Its
    /// commits may be waiting for a slow disk, and a repeated request would wait just as long (D48).
    private mutating func extendTimeouts(at peer: ControlPeer) {
        for (id, request) in pending where request.peer == peer {
            pending[id]?.ticksLeft = max(request.ticksLeft, Self.replyTimeoutTicks)
        }
    }

    mutating func send(_ purpose: Purpose, _ body: ControlRequest.Body, _ effects: inout [Effect]) {
        guard pending.count < Self.queueMax, voterSelector.current != nil else {
            return fail(purpose, &effects)
        }
        let request = ControlRequest(id: nextID, body: body)
        nextID += 1
        // A map request is a long poll, so it has a longer timeout.
        let ticks = purpose == .map ? Self.mapTimeoutTicks : Self.replyTimeoutTicks
        pending[request.id] = PendingRequest(purpose: purpose, request: request, ticksLeft: ticks)
        send(request.id, &effects)
    }

    private mutating func send(_ id: UInt64, _ effects: inout [Effect]) {
        guard let request = pending[id]?.request, let peer = voterSelector.current else { return }
        pending[id]?.peer = peer
        effects.append(.send(request, to: peer))
    }

    /// Resends a request after a `notLeader` reply, which guarantees that the request was not executed.
    ///
    /// If the reply names a leader, sends the request there immediately. Otherwise tries the next voter at
    /// the next tick. Only the first redirect is followed, because removed voters with outdated information
    /// could cause a redirect loop.
    private mutating func redirect(_ id: UInt64, to leader: NodeID?, _ effects: inout [Effect]) {
        let isFirst = pending[id]?.wasRedirected == false
        let followsHint = isFirst && leader.map { voterSelector.choose($0) } == true
        if !followsHint { voterSelector.switchVoter(from: pending[id]?.peer) }
        pending[id]?.wasRedirected = true
        pending[id]?.peer = nil
        if followsHint { send(id, &effects) }
    }

    /// Abandons a request that got no reply, and switches to another voter. The outcome of a proposal is
    /// reported as unknown. The client resends registration and map requests later.
    private mutating func abandon(_ id: UInt64, _ effects: inout [Effect]) {
        guard let request = pending.removeValue(forKey: id) else { return }
        voterSelector.switchVoter(from: request.peer)
        fail(request.purpose, &effects)
    }

    mutating func abandonAll(at peer: ControlPeer, _ effects: inout [Effect]) {
        for id in pending.keys.sorted() where pending[id]?.peer == peer { abandon(id, &effects) }
    }

    private func fail(_ purpose: Purpose, _ effects: inout [Effect]) {
        switch purpose {
        case .command(let token), .leaderCheck(let token, _), .voters(let token):
            effects.append(.unknown(token: token))
        // There is no caller to notify. The client repeats registration, confirmation and map requests, and
        // a handover ends with a map change or a timeout.
        case .register, .confirm, .map, .handover: break
        }
    }
}
