/// One sample of a node metric, named according to the Prometheus conventions.
package struct NodeMetric: Hashable, Sendable {
    package enum Kind: String, Sendable {
        /// A monotonic count since the process started.
        case counter
        case gauge
        /// A distribution of durations. The metric's `value` is their sum in seconds.
        case histogram
    }

    package var name: String
    package var kind: Kind
    /// A one-line description.
    package var help: String
    package var value: Double
    package var labels: [Label]
    package var histogram: LatencyHistogram?

    package struct Label: Hashable, Sendable {
        package var name: String
        package var value: String
    }

    package init(
        _ name: String, _ kind: Kind, _ help: String, _ value: Double,
        labels: KeyValuePairs<String, String> = [:]
    ) {
        self.name = name
        self.kind = kind
        self.help = help
        self.value = value
        self.labels = labels.map { Label(name: $0.key, value: $0.value) }
    }

    /// Returns the expiry metric of the `clients` or `mesh` certificate. `time` is in seconds since 1970.
    package static func certificateExpiry(_ use: String, _ time: Double) -> NodeMetric {
        NodeMetric(
            "apus_certificate_expiry_timestamp_seconds", .gauge,
            "Expiry time as a Unix timestamp, by certificate (clients or mesh).", time,
            labels: ["certificate": use])
    }

    /// The media type of the output of `prometheusText`.
    package static let mediaType = "text/plain; version=0.0.4; charset=utf-8"

    /// Renders the Prometheus text format, which requires samples to be grouped by name.
    package static func prometheusText(_ metrics: [NodeMetric]) -> String {
        var order: [String] = []
        var groups: [String: [NodeMetric]] = [:]
        for metric in metrics {
            if groups[metric.name] == nil { order.append(metric.name) }
            groups[metric.name, default: []].append(metric)
        }
        var text = ""
        for metrics in order.compactMap({ groups[$0] }) {
            text += "# HELP \(metrics[0].name) \(escaped(metrics[0].help, quotes: false))\n"
            text += "# TYPE \(metrics[0].name) \(metrics[0].kind.rawValue)\n"
            for metric in metrics { text += metric.lines }
        }
        return text
    }

    private var lines: String {
        let suffix = "\(Self.text(labels)) \(Self.formatted(value))\n"
        guard let histogram else { return name + suffix }
        let bounds = LatencyHistogram.boundsMicros.map { Double($0) / 1e6 } + [.infinity]
        var text = ""
        var count = 0 as UInt64
        for (bound, own) in zip(bounds, histogram.counts) {
            count += own
            let bucket = labels + [Label(name: "le", value: Self.formatted(bound))]
            text += "\(name)_bucket\(Self.text(bucket)) \(count)\n"
        }
        return text + "\(name)_sum\(suffix)\(name)_count\(Self.text(labels)) \(count)\n"
    }

    private static func text(_ labels: [Label]) -> String {
        guard !labels.isEmpty else { return "" }
        let pairs = labels.map { "\($0.name)=\"\(Self.escaped($0.value, quotes: true))\"" }
        return "{\(pairs.joined(separator: ","))}"
    }

    private static func escaped(_ text: String, quotes: Bool) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\\": escaped += "\\\\"
            case "\n": escaped += "\\n"
            case "\"" where quotes: escaped += "\\\""
            default: escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }

    private static func formatted(_ value: Double) -> String {
        if let whole = Int64(exactly: value) { return String(whole) }
        if value.isNaN { return "NaN" }
        return value.isInfinite ? (value > 0 ? "+Inf" : "-Inf") : "\(value)"
    }
}
