import ApusProtocol
import Logging

/// Reports slow reads from the data directory in the log and in the metrics.
struct ReadMonitor {
    private static let checkInterval: Duration = .seconds(5)
    private static let slowMicros: UInt64 = 5_000_000

    private var wasSlow: Bool = false

    static func start(_ shards: [Shard], logger: Logger) -> Task<Void, any Error> {
        Task {
            var monitor = ReadMonitor()
            while true {
                try await Task.sleep(for: checkInterval)
                if let message = monitor.check(shards) { logger.warning("\(message)") }
            }
        }
    }

    static func longestWaitMicros(of shards: [Shard]) -> UInt64 {
        shards.map { $0.partitions.pendingReads.longestWaitMicros(on: $0.executor) }.max() ?? 0
    }

    static func metrics(of shards: [Shard]) -> [NodeMetric] {
        let count: Int = shards.reduce(0) { $0 + $1.partitions.pendingReads.count }
        return [
            NodeMetric(
                "apus_reads_pending", .gauge, "Disk reads that are queued or running on reader threads.",
                Double(count)),
            NodeMetric(
                "apus_read_lag_seconds", .gauge,
                "Age of the oldest unfinished disk read for an actor or a list.",
                Double(longestWaitMicros(of: shards)) / 1e6),
        ]
    }

    /// Returns a message for the log if reads have become slow or have recovered since the last check.
    mutating func check(_ shards: [Shard]) -> String? {
        let micros: UInt64 = Self.longestWaitMicros(of: shards)
        let isSlow: Bool = micros >= Self.slowMicros
        guard isSlow != wasSlow else { return nil }
        wasSlow = isSlow
        guard isSlow else { return "reads from the data directory are no longer blocked" }
        return "a read from the data directory has been blocked for \(micros / 1_000_000) s; check the disk"
    }
}
