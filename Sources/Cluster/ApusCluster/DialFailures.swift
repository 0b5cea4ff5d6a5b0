import ApusBase
import ApusClusterCore

/// Selects the failed dials that deserve a warning: one for each node that stays unreachable, and one for
/// each address at which another member responds.
struct DialFailures {
    /// Restarts and brief network faults end within this time.
    static let warningDelay: Duration = .seconds(10)

    private enum Outage {
        case began(at: Duration)
        case reported
    }

    private var outages: [NodeID: Outage] = [:]
    /// The last reported address of each node at which another member has responded.
    private var takenAddresses: [NodeID: MeshAddress] = [:]

    /// Records a failed dial, and returns whether to warn about it.
    mutating func recordFailure(to node: NodeID, at now: Duration) -> Bool {
        switch outages[node] {
        case nil:
            outages[node] = .began(at: now)
            return false
        case .began(let start) where now - start >= Self.warningDelay:
            outages[node] = .reported
            return true
        case .began, .reported: return false
        }
    }

    /// Records that another member has responded at the node's address, and returns whether that is news.
    mutating func recordOtherMember(at address: MeshAddress, of node: NodeID) -> Bool {
        takenAddresses.updateValue(address, forKey: node) != address
    }

    mutating func recordConnection(to node: NodeID) {
        outages[node] = nil
        takenAddresses[node] = nil
    }
}
