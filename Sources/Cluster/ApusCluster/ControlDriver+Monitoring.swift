import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Logging
import Synchronization

/// Publishes this node's readiness, and reports its failovers.
extension ControlDriver {
    /// Marks this node as ready once its replicas are in sync.
    ///
    /// Readiness is never revoked. After a node fails, all other nodes rebuild replicas, so revoking it would
    /// remove them all from the load balancer at once.
    func checkReadiness() {
        guard !maps.hasCaughtUp.load(ordering: .relaxed), !isBootstrapping(), let instance = client.instance,
            client.map?.hasCaughtUp(instance, lostPeers: client.lostPeers) == true
        else { return }
        maps.hasCaughtUp.store(true, ordering: .relaxed)
        setup.logger.info("this node's replicas are in sync")
    }

    package func isBootstrapping() -> Bool { maps.isBootstrapping.load(ordering: .relaxed) }

    /// Logs the slow nodes that `map` adds or removes. Call this before the map is published.
    func reportSlowNodes(in map: ClusterMap) {
        let known: [NodeID] = maps.map?.slowNodes ?? []
        for node in map.slowNodes where !known.contains(node) {
            setup.logger.warning(
                """
                node \(node.rawValue) is slow, so the cluster moves work away from it; check its disk's \
                space and latency, and its CPU, memory and links to other nodes
                """)
        }
        for node in known where !map.slowNodes.contains(node) && map[node] != nil {
            setup.logger.notice("node \(node.rawValue) is no longer slow, and receives work again")
        }
    }

    /// Logs and publishes the running nodes that this node cannot reach.
    func reportLostPeers() {
        let lost = client.lostPeers
        let known = maps.lostPeers.withLock { exchange(&$0, with: lost) }
        func link(to peer: NodeID) -> String {
            "the link between node \(localNode.rawValue) and node \(peer.rawValue)"
        }
        for peer in lost where !known.contains(peer) {
            setup.logger.warning(
                "\(link(to: peer)) is broken; check that both run, and the firewalls and routes between them")
        }
        for peer in known where !lost.contains(peer) && connectedNodes.contains(peer) {
            setup.logger.notice("\(link(to: peer)) works again")
        }
    }

    func reportFailovers() {
        for failover in failovers.takeFailovers(at: EventLoop.now) {
            let node = failover.previousOwner.rawValue
            let count = failover.partitions.count
            let micros = UInt64(clamping: failover.duration.wholeMicroseconds)
            let detectionMillis = failover.detectionTime.wholeMicroseconds / 1_000
            let partitions = failover.partitions.sorted().map { "\($0.rawValue)" }.joined(separator: ",")
            maps.failoverDurations.withLock {
                $0[failover.cause.rawValue, default: LatencyHistogram()].observe(micros: micros)
            }
            setup.logger.warning(
                """
                failover: node \(node) \(failover.cause.phrase); this node took over \(count) \
                partition\(count == 1 ? "" : "s") \(micros / 1_000) ms after the last contact \
                (detected after \(detectionMillis) ms)
                """,
                metadata: [
                    "from": "\(node)", "cause": "\(failover.cause.rawValue)",
                    "duration_ms": "\(micros / 1_000)", "detection_ms": "\(detectionMillis)",
                    "partitions": "\(partitions)",
                ])
        }
    }
}

extension FailoverTracker.Cause {
    fileprivate var phrase: String {
        switch self {
        case .unresponsive: "stopped responding"
        case .removed: "was declared down while still responding"
        case .disconnected, .restarted: rawValue
        }
    }
}
