import ApusBase
import ApusClusterCore

/// The results of a `GossipScenario`. Times are in virtual seconds.
package struct GossipReport: Hashable, Sendable {
    /// For each failure, the time until the first node detected it.
    package internal(set) var firstDetectionTimes: [Double] = []
    /// For each failure, the time until all nodes detected it. Infinite if over five minutes.
    package internal(set) var fullDetectionTimes: [Double] = []
    /// The number of distinct suspicions of healthy nodes.
    package internal(set) var suspicions = 0
    /// The number of times that a healthy node was declared unreachable. Observers that agree count once.
    package internal(set) var falsePositives = 0
    /// The number of times that a paused node was declared unreachable. Observers that agree count once.
    package internal(set) var pausedNodeVerdicts = 0
    package internal(set) var virtualSeconds = 0.0
    /// The mean send rate per node.
    package internal(set) var messagesPerSecond = 0.0
    /// The mean bandwidth per node, including mesh framing but not TLS or TCP.
    package internal(set) var bytesPerSecond = 0.0
    /// The number of messages that failed to decode.
    package internal(set) var decodeFailures = 0
    /// Whether the node behind a one-way cut detected its isolation. `otherIsolatedCount` counts the other
    /// nodes that consider themselves isolated. `isHealed` is true if all nodes are seen as alive after the
    /// cut is healed.
    package internal(set) var didDetectIsolation = false
    package internal(set) var otherIsolatedCount = 0
    package internal(set) var isHealed = false

    /// Adds the suspicions and unreachable verdicts in `changes` to the totals. `healthy` contains the
    /// indices of the nodes without a fault.
    mutating func count(_ changes: [GossipCluster.Change], healthy: Range<Int>) {
        struct Claim: Hashable {
            var node: Int
            var status: MemberStatus
        }
        let claims = Set(changes.map { Claim(node: $0.node, status: $0.status) })
        suspicions += claims.count { healthy.contains($0.node) && $0.status.state == .suspect }
        falsePositives += claims.count { healthy.contains($0.node) && $0.status.state == .unreachable }
        pausedNodeVerdicts += claims.count {
            !healthy.contains($0.node) && $0.status.state == .unreachable
        }
    }

    /// Returns the quantile `share` (0 to 1) of `values` by the nearest-rank method, or nil if `values` is
    /// empty.
    package static func quantile(_ share: Double, of values: [Double]) -> Double? {
        guard !values.isEmpty else { return nil }
        let rank = Int((share * Double(values.count)).rounded(.up))
        return values.sorted()[min(max(rank, 1), values.count) - 1]
    }
}
