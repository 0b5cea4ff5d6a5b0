import ApusBase

/// Chooses the voter that receives a node's next control plane request.
///
/// It switches to a new leader as soon as one is elected. Waiting for a request to the failed leader to time
/// out would delay a failover.
struct VoterSelector: Sendable {
    private(set) var voters: [ControlPeer]
    /// The latest leader known to the local Raft member.
    private(set) var leader: ControlPeer?
    private var index = 0

    init(_ voters: [ControlPeer]) { self.voters = voters }

    var current: ControlPeer? { voters.isEmpty ? nil : voters[index] }

    /// Replaces the voter list. Selects the leader if it is listed, and the first voter otherwise. Ignores an
    /// empty list.
    mutating func replace(with peers: [ControlPeer]) {
        guard !peers.isEmpty, peers != voters else { return }
        voters = peers
        index = leader.flatMap { peers.firstIndex(of: $0) } ?? 0
    }

    /// Selects a new leader. It may be a new voter, which the map cannot list until a request reaches it.
    mutating func setLeader(_ node: NodeID) {
        let peer: ControlPeer = ControlPeer(rawValue: node.rawValue)
        if !voters.contains(peer) { voters.append(peer) }
        leader = peer
        choose(node)
    }

    /// Selects `node` for the next request. Returns false if it is not a known voter.
    @discardableResult
    mutating func choose(_ node: NodeID) -> Bool {
        guard let found = voters.firstIndex(of: ControlPeer(rawValue: node.rawValue)) else { return false }
        index = found
        return true
    }

    /// Advances to the next voter, but only if `peer` is the current voter. Requests to one voter often fail
    /// together, and advancing for each failure could cycle back to that voter.
    mutating func switchVoter(from peer: ControlPeer?) {
        guard let peer, peer == current else { return }
        index = (index + 1) % voters.count
    }
}
