import Foundation
import Testing

@Suite("The metrics page matches the code")
struct MetricPageTests {
    /// Returns the help text of each metric, by name. It scans the source code, because no single node
    /// reports every metric.
    private static func helpTexts() throws -> [String: String] {
        var texts: [String: String] = [:]
        for source in try ReferencePage.sources() where source.contains("NodeMetric") {
            for name in source.matches(of: /"(apus_[^"]+)",\s*(?:\.\w+,\s*)?(?:"([^"]+)")?/) {
                let help = try #require(
                    name.2, "the help text of \(name.1) must follow its name, on one line")
                texts[String(name.1)] = String(help)
            }
        }
        return texts
    }

    @Test("Every metric is listed")
    func everyMetricIsListed() throws {
        let rows = try Self.helpTexts().sorted { $0.key < $1.key }.map { name, help in
            let other = name.hasSuffix("_duration_seconds") ? "histogram" : "gauge"
            return ["`\(name)`", name.hasSuffix("_total") ? "counter" : other, help]
        }
        try ReferencePage("metrics").expect(
            section: "metrics", toBe: ReferencePage.table(["Metric", "Type", "Description"], rows))
    }

    @Test("Alerts and the dashboard use existing metrics")
    func alertsAndTheDashboardUseExistingMetrics() throws {
        let files = try ["yml", "json"].flatMap {
            try ReferencePage.sources(in: "deploy/monitoring", extension: $0)
        }
        let series = files.flatMap { $0.matches(of: /apus_[a-z_]+/) }.map { String($0.output) }
        let used = Set(series.map { $0.replacing(/_seconds_(bucket|sum|count)$/, with: "_seconds") })
        #expect(used.contains("apus_requests_total"))
        #expect(try used.subtracting(Self.helpTexts().keys) == [])
    }
}
