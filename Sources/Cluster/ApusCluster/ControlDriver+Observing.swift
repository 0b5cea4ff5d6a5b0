import ApusClusterCore
import Logging

/// Collects the health and reachability data for this node's heartbeats.
extension ControlDriver {
    /// Records the health of this process's disk and event loop.
    func recordHealth(_ meter: HealthMeter) {
        let isStalled = meter.isStalled || isHostBlocked
        if client.isStalled != isStalled {
            let cause =
                meter.isStalled
                ? "the disk has not responded for \(HealthMeter.stallThreshold)" : "a shard is blocked"
            setup.logger.log(
                level: isStalled ? .critical : .notice,
                isStalled
                    ? "\(cause); this node stops sending heartbeats" : "this node sends heartbeats again")
        }
        client.isStalled = isStalled
        // Only the leader declares nodes down, so a stalled leader must step down.
        if isStalled { _ = stopLeading() }
        client.condition.health = meter.health
        gossip?.assumeIsolated { gossip in
            gossip.health = meter.health
            gossip.backlogKiB = UInt32(clamping: meter.backlogBytes >> 10)
        }
    }

    /// Whether this node can neither serve nor forward requests for any partition.
    var isIsolated: Bool {
        guard client.isIsolated, let map = client.map else { return false }
        return !map.partitions.contains { partition in
            map.isServable(partition) { $0 == localNode || connectedNodes.contains($0) }
        }
    }

    func collectObservations() {
        guard client.isHeartbeatDue else { return }
        client.observe(silences: server.overdueNodes, isLinked: connectedNodes.contains) {
            [gossip] node, incarnation in
            gossip?.assumeIsolated { $0.isSuspected(node, incarnation) } ?? false
        }
    }
}
