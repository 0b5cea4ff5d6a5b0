import ApusClusterCore

/// Formats the results of `simulate --gossip` as a Markdown table.
package enum GossipTable {
    /// Returns the scenarios to run for a cluster size.
    package static func scenarios(nodes: Int, seed: UInt64, period: Duration? = nil) -> [GossipScenario] {
        var settings = SwimSettings()
        if let period {
            // Scale the direct probe timeout with the period. The other timeouts are already multiples of the
            // period.
            settings.directTimeout = period * 0.3
            settings.probePeriod = period
        }
        let faultyCount = max(1, nodes / 20)
        let crashes = nodes > 500 ? 20 : 100
        let conditions: [GossipScenario.Condition] = [
            .crashes(count: crashes, isKilled: true), .crashes(count: crashes, isKilled: false),
            .loss(percent: 0), .loss(percent: 5), .loss(percent: 20), .loss(percent: 30),
            .pauses(nodes: faultyCount), .slow(nodes: faultyCount), .mute, .deaf,
        ]
        return conditions.enumerated().map { number, condition in
            // Run long enough to include the rare full state exchanges, except in expensive scenarios.
            let isShort = nodes > 500 && condition != .loss(percent: 0)
            return GossipScenario(
                nodes: nodes, condition, seconds: isShort ? 60 : 600, seed: seed &+ UInt64(number),
                settings: settings)
        }
    }

    package static let header = [
        row([
            "Nodes", "Condition", "First p50", "p99", "max", "All p50", "p99", "max", "Suspicions",
            "False", "Still", "Seconds", "Messages/s", "Bytes/s", "",
        ]),
        row(["--:", "---"] + Array(repeating: "--:", count: 12) + ["---"]),
    ]

    package static func row(_ scenario: GossipScenario, _ report: GossipReport) -> String {
        func times(_ values: [Double]) -> [String] {
            [0.5, 0.99, 1].map { share in
                guard let value = GossipReport.quantile(share, of: values) else { return "" }
                return value.isFinite ? rounded(value) : "never"
            }
        }
        var remark = ""
        if scenario.condition == .mute || scenario.condition == .deaf {
            remark = report.didDetectIsolation ? "it is lonely" : "it is not lonely"
            if report.otherIsolatedCount > 0 { remark += ", and \(report.otherIsolatedCount) others" }
            remark += report.isHealed ? "; all alive after it" : "; NOT all alive after it"
        }
        return row(
            ["\(scenario.nodeCount)", scenario.name] + times(report.firstDetectionTimes)
                + times(report.fullDetectionTimes) + [
                    "\(report.suspicions)", "\(report.falsePositives)", "\(report.pausedNodeVerdicts)",
                    "\(Int(report.virtualSeconds))", rounded(report.messagesPerSecond),
                    "\(Int(report.bytesPerSecond.rounded()))", remark,
                ])
    }

    private static func row(_ cells: [String]) -> String { "| " + cells.joined(separator: " | ") + " |" }

    /// Rounds to one decimal place.
    private static func rounded(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }
}
