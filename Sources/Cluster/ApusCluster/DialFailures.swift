import ApusBase

/// Selects the failed dials that deserve a warning: one for each node that stays unreachable.
struct DialFailures {
    /// Restarts and brief network faults end within this time.
    static let warningDelay: Duration = .seconds(10)

    private enum Outage {
        case began(at: Duration)
        case reported
    }

    private var outages: [NodeID: Outage] = [:]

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

    mutating func recordConnection(to node: NodeID) { outages[node] = nil }
}
