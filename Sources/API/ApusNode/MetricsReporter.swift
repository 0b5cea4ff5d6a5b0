import ApusProtocol
import CoreMetrics
import Synchronization

/// Reports a node's metrics to a swift-metrics backend, under the names that `/metrics` uses.
final class MetricsReporter: Sendable {
    private struct Series: Hashable {
        var name: String
        var labels: [NodeMetric.Label]
    }

    private struct PolledMetrics {
        var counters: [Series: (counter: FloatingPointCounter, total: Double)] = [:]
        var gauges: [Series: Gauge] = [:]
    }

    private let factory: any MetricsFactory
    private let dimensions: [(String, String)]
    private let timers = Mutex<[String: [String: CoreMetrics.Timer]]>([:])
    private let polledMetrics = Mutex(PolledMetrics())

    /// Creates a reporter, or returns `nil` if no metrics backend is installed.
    init?(dimensions: [String: String]) {
        factory = MetricsSystem.factory
        guard !(factory is NOOPMetricsHandler) else { return nil }
        self.dimensions = dimensions.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Records one duration, so that the backend can apply its own buckets.
    func observe(_ metric: LatencyMetric, label: String, micros: UInt64) {
        let name = metric.template.name
        let timer = timers.withLock { timers in
            if let timer = timers[name]?[label] { return timer }
            let own = metric.labelName.map { [($0, label)] } ?? []
            let timer = CoreMetrics.Timer(
                label: name, dimensions: dimensions + own, preferredDisplayUnit: .seconds, factory: factory)
            timers[name, default: [:]][label] = timer
            return timer
        }
        timer.recordMicroseconds(micros)
    }

    /// Reports the counters and gauges now, after each interval, and when the task is cancelled.
    func poll(
        every interval: Duration, _ metrics: @escaping @Sendable () async -> [NodeMetric]
    ) -> Task<Void, Never> {
        Task {
            repeat {
                report(await metrics())
            } while (try? await Task.sleep(for: max(interval, .milliseconds(100)))) != nil
            report(await metrics())
        }
    }

    private func report(_ metrics: [NodeMetric]) {
        polledMetrics.withLock { polled in
            var previous = exchange(&polled.gauges, with: [:])
            for sample in metrics {
                let series = Series(name: sample.name, labels: sample.labels)
                let name = sample.name
                let dimensions = dimensions + sample.labels.map { ($0.name, $0.value) }
                switch sample.kind {
                case .counter:
                    let (counter, total) =
                        polled.counters[series]
                        ?? (FloatingPointCounter(label: name, dimensions: dimensions, factory: factory), 0)
                    if sample.value > total { counter.increment(by: sample.value - total) }
                    polled.counters[series] = (counter, max(total, sample.value))
                case .gauge:
                    let gauge =
                        previous.removeValue(forKey: series)
                        ?? Gauge(label: name, dimensions: dimensions, factory: factory)
                    gauge.record(sample.value)
                    polled.gauges[series] = gauge
                case .histogram: break
                }
            }
            // Destroy the gauges that are no longer reported, so that they do not keep a stale value.
            for gauge in previous.values { gauge.destroy() }
        }
    }
}
