import ApusBase
import ApusClusterCore

/// A scenario that measures the speed, accuracy and traffic of failure detection.
package struct GossipScenario: Hashable, Sendable {
    package enum Condition: Hashable, Sendable {
        /// Processes crash one at a time. If `isKilled`, connections close immediately, as after SIGKILL.
        /// Otherwise the process stops responding, as after a machine failure.
        case crashes(count: Int, isKilled: Bool)
        /// No node fails, but each message is lost with this probability.
        case loss(percent: UInt64)
        /// Some nodes alternate between pausing for 1 to 20 s and running for 10 to 30 s.
        case pauses(nodes: Int)
        /// Some nodes alternate between pausing for 3 s and running for 64 ms, to simulate overload
        /// (Lifeguard, 5.2: "interval experiment").
        case slow(nodes: Int)
        /// One node can receive but not send.
        case mute
        /// One node can send but not receive.
        case deaf
    }

    package var nodeCount: Int
    package var condition: Condition
    /// The duration of the condition. Ignored for crashes.
    package var seconds: Int
    package var seed: UInt64
    package var settings: SwimSettings

    package init(
        nodes: Int, _ condition: Condition, seconds: Int = 300, seed: UInt64,
        settings: SwimSettings = SwimSettings()
    ) {
        self.nodeCount = nodes
        self.condition = condition
        self.seconds = seconds
        self.seed = seed
        self.settings = settings
    }

    package var name: String {
        switch condition {
        case .crashes(_, let isKilled): isKilled ? "a process is killed" : "a node falls silent"
        case .loss(0): "nothing happens"
        case .loss(let percent): "\(percent) % of messages lost"
        case .pauses(let nodes): "\(nodes) paused for 1 to 20 s"
        case .slow(let nodes): "\(nodes) slow: paused 3 s, running 64 ms"
        case .mute: "one node cannot send"
        case .deaf: "one node cannot receive"
        }
    }

    package func run() -> GossipReport {
        var cluster = GossipCluster(nodeCount, settings: settings, seed: seed)
        // Exclude the initial state exchange from the measurement.
        cluster.run(for: .seconds(10))
        _ = cluster.takeChanges()
        cluster.resetTraffic()
        let start = cluster.nowMicros
        var report = GossipReport()
        switch condition {
        case .crashes(let count, let isKilled):
            for _ in 0..<count { crash(isKilled, &cluster, &report) }
        case .loss(let percent):
            cluster.lossPercent = percent
            cluster.run(for: .seconds(seconds))
            report.count(cluster.takeChanges(), healthy: 0..<nodeCount)
        case .pauses(let faultyCount), .slow(let faultyCount):
            injectPauses(faultyCount, &cluster)
            report.count(cluster.takeChanges(), healthy: faultyCount..<nodeCount)
        case .mute, .deaf: injectOneWayCut(&cluster, &report)
        }
        let elapsed = Double(cluster.nowMicros - start) / 1_000_000
        report.virtualSeconds = elapsed
        report.messagesPerSecond = Double(cluster.messageCount) / elapsed / Double(nodeCount)
        report.bytesPerSecond = Double(cluster.bytes) / elapsed / Double(nodeCount)
        report.decodeFailures = cluster.decodeFailures
        return report
    }

    private static let detectionLimitMicros: UInt64 = 300_000_000

    private func crash(_ isKilled: Bool, _ cluster: inout GossipCluster, _ report: inout GossipReport) {
        let victim = Int.random(in: 0..<nodeCount, using: &cluster.random)
        // Crash at a random point in the probe period.
        cluster.run(for: .microseconds(Int64.random(in: 0..<1_000_000, using: &cluster.random)))
        report.count(cluster.takeChanges(), healthy: 0..<nodeCount)
        let start = cluster.nowMicros
        cluster.crash(victim, isKilled: isKilled)
        cluster.run(until: start + Self.detectionLimitMicros) { $0.isKnownUnreachable(victim) }
        let changes = cluster.takeChanges()
        let first = changes.first { $0.node == victim && $0.status.state == .unreachable }
        report.firstDetectionTimes.append(first.map { Double($0.micros - start) / 1_000_000 } ?? .infinity)
        let isKnown = cluster.isKnownUnreachable(victim)
        report.fullDetectionTimes.append(isKnown ? Double(cluster.nowMicros - start) / 1_000_000 : .infinity)
        report.count(changes.filter { $0.node != victim }, healthy: 0..<nodeCount)
        cluster.restart(victim)
        cluster.run(for: .seconds(10))
    }

    private func injectPauses(_ faultyCount: Int, _ cluster: inout GossipCluster) {
        let end = cluster.nowMicros + UInt64(seconds) * 1_000_000
        var next = (0..<faultyCount).map { _ in
            cluster.nowMicros + UInt64.random(in: 0..<10_000_000, using: &cluster.random)
        }
        while let (index, moment) = next.enumerated().min(by: { $0.element < $1.element }), moment < end {
            cluster.run(until: moment)
            var (still, running): (UInt64, UInt64) = (3_000_000, 64_000)
            if case .pauses = condition {
                still = UInt64.random(in: 1_000_000...20_000_000, using: &cluster.random)
                running = UInt64.random(in: 10_000_000...30_000_000, using: &cluster.random)
            }
            cluster.pause(index, for: .microseconds(Int64(still)))
            next[index] = moment + still + running
        }
        cluster.run(until: end)
    }

    /// Cuts the first node's links in one direction, and then heals them.
    private func injectOneWayCut(_ cluster: inout GossipCluster, _ report: inout GossipReport) {
        let start = cluster.nowMicros
        if condition == .mute { cluster.sendBlockedNodes = [0] } else { cluster.receiveBlockedNodes = [0] }
        cluster.run(until: start + UInt64(seconds) * 1_000_000)
        let changes = cluster.takeChanges()
        var known: Set<Int> = []
        for change in changes where change.node == 0 && change.status.state == .unreachable {
            known.insert(change.observer)
            let elapsed = Double(change.micros - start) / 1_000_000
            if known.count == 1 { report.firstDetectionTimes.append(elapsed) }
            if known.count == nodeCount - 1 { report.fullDetectionTimes.append(elapsed) }
        }
        report.count(changes.filter { $0.observer != 0 && $0.node != 0 }, healthy: 1..<nodeCount)
        report.didDetectIsolation = cluster.isolatedNodes.contains(0)
        report.otherIsolatedCount = cluster.isolatedNodes.subtracting([0]).count
        (cluster.sendBlockedNodes, cluster.receiveBlockedNodes) = ([], [])
        // Wait for the views to converge. Allow more time in large clusters, where the suspicion timeout is
        // longer.
        cluster.run(for: .seconds(nodeCount > 500 ? 120 : 60))
        report.isHealed = cluster.processes.indices.allSatisfy { index in
            cluster.processes[index].swim?.members.values.allSatisfy { $0.state == .alive } == true
        }
    }
}
