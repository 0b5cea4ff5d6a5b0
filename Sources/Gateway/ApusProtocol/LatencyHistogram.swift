/// A histogram of durations. All histograms use the same fixed bucket boundaries.
package struct LatencyHistogram: Hashable, Sendable {
    /// The inclusive upper bounds of the buckets. One more bucket counts longer durations.
    package static let boundsMicros: [UInt64] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
        2_500_000, 5_000_000, 10_000_000, 30_000_000, 60_000_000, 300_000_000,
    ]

    /// The number of observations in each bucket. The counts are not cumulative.
    package private(set) var counts = [UInt64](repeating: 0, count: boundsMicros.count + 1)
    package private(set) var sumMicros: UInt64 = 0

    package init() {}

    package mutating func observe(micros: UInt64) {
        let bounds = Self.boundsMicros
        var bucket = 0
        while bucket < bounds.count, bounds[bucket] < micros { bucket += 1 }
        counts[bucket] += 1
        sumMicros &+= micros
    }

    package static func + (first: Self, second: Self) -> Self {
        var sum = first
        for bucket in sum.counts.indices { sum.counts[bucket] += second.counts[bucket] }
        sum.sumMicros &+= second.sumMicros
        return sum
    }
}

/// A histogram metric, with at most one label.
package struct LatencyMetric: Hashable, Sendable {
    /// A callback that receives each measured duration, for metrics backends that build their own histograms.
    package typealias Observer = @Sendable (LatencyMetric, _ label: String, _ micros: UInt64) -> Void

    package static let requests = Self(
        "apus_request_duration_seconds", .histogram,
        "Time from accepting a client's request to its response, by operation.", label: "operation")
    package static let steps = Self(
        "apus_step_duration_seconds", .histogram, "Duration of step attempts, by kind.", label: "kind")
    package static let commits = Self(
        "apus_commit_duration_seconds", .histogram,
        "Time until a sampled record is on disk on every in-sync replica."
    )
    package static let failovers = Self(
        "apus_failover_duration_seconds", .histogram,
        "Time from the last contact with a lost owner until this node served its partitions, by cause.",
        label: "cause")

    /// The metric's name, kind and help text, which `metrics(_:)` copies into each series.
    package let template: NodeMetric
    package let labelName: String?

    private init(_ name: String, _ kind: NodeMetric.Kind, _ help: String, label: String? = nil) {
        template = NodeMetric(name, kind, help, 0)
        labelName = label
    }

    /// Returns one series for each label value.
    package func metrics(_ histograms: [String: LatencyHistogram]) -> [NodeMetric] {
        histograms.sorted { $0.key < $1.key }.map { label, histogram in
            var metric = template
            metric.labels = labelName.map { [NodeMetric.Label(name: $0, value: label)] } ?? []
            metric.value = Double(histogram.sumMicros) / 1e6
            metric.histogram = histogram
            return metric
        }
    }
}
