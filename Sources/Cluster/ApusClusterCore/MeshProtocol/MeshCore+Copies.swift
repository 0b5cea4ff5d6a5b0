/// Detects a second process that was started from a copy of a running node's data directory (D30).
///
/// The copy has the same incarnation, store ID and certificate as the original. Unlike a legitimate restart,
/// however, it connects while the original still responds. The new process is therefore rejected as long as
/// the existing connection responds to pings. If a ping times out, that connection closes and the new process
/// can connect.
extension MeshCore {
    mutating func rejectionReason(forDuplicate peer: MeshPeer, _ now: Duration) -> HandshakeRejection? {
        guard peer.process != 0 else { return nil }
        for lane in MeshLane.allCases {
            guard let id = establishedLinks[LinkKey(node: peer.node, lane: lane)], let link = links[id],
                let other = link.peer, other.process != 0, other.process != peer.process
            else { continue }
            switch link.livenessProbe {
            case .answered(let moment) where now < moment + settings.deadlines.pong:
                return .runsElsewhere(peer.node)
            case .awaitingPong: break
            case .answered, nil:
                links[id]?.livenessProbe = .awaitingPong
                probe(id, now)
            }
            return .identityInUse(peer.node)
        }
        return nil
    }
}

extension Handshake.Outcome {
    /// Whether neither side has rejected the handshake.
    var isAccepted: Bool {
        switch self {
        case .send, .established: true
        case .refuse, .refused: false
        }
    }
}
