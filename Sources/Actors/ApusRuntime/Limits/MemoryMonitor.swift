import ApusExecutor
import CApusSupport
import Logging

/// Protects a node that is close to `HostSettings.memoryBytesMax`: its shards hibernate idle actors, reject
/// new actors, and do not increase the number of running steps.
enum MemoryMonitor {
    private static let interval = Duration.milliseconds(250)
    /// The number of intervals between two readings of the container's limit.
    private static let intervalsPerLimitRead: Int = 4
    /// The number of intervals for which growth near the limit can explain an exit.
    private static let growthIntervals: Int = 20
    /// The maximum number of eviction jobs per shard and interval. Each job hibernates up to two actors.
    private static let evictionJobsMax = 1_024
    /// The shares of the limit at which memory pressure starts and ends. The gap prevents flapping.
    private static let pressureStartPercent: Int = 90
    private static let pressureEndPercent: Int = 85

    /// Records in the `ExitLedger` whether memory use is growing close to the limit.
    private struct GrowthTracker {
        private var peakBytes: Int = 0
        private var intervalsSincePeak: Int = 0

        /// Accounts for one reading. High but steady use is no evidence, or an ordinary SIGKILL would create
        /// suspects.
        mutating func update(residentBytes: Int, limitBytes: Int, in ledger: ExitLedger?) {
            intervalsSincePeak += 1
            // This is below the pressure threshold, because the process may be killed between readings.
            let nearLimitBytes = limitBytes / 4 * 3
            let noiseBytes = limitBytes / 100
            let isNearLimit = residentBytes > nearLimitBytes
            let hasGrown = residentBytes > peakBytes + noiseBytes
            if isNearLimit, hasGrown {
                peakBytes = residentBytes
                intervalsSincePeak = 0
                ledger?.note(.lowMemory)
            } else if intervalsSincePeak > growthIntervals {
                // Growth has stopped. Follow the use down, so that the next rise counts as growth.
                peakBytes = min(peakBytes, residentBytes)
                ledger?.withdraw(.lowMemory)
            }
        }
    }

    /// Starts the monitoring task, which ends if memory use cannot be read. Returns nil if there is no limit.
    static func start(_ shards: [Shard], settings: HostSettings, logger: Logger) -> Task<Void, any Error>? {
        guard let initialLimit = settings.memoryBytesMax else { return nil }
        return Task {
            var wasShort = false
            var limit = initialLimit
            var round = 0
            var growth = GrowthTracker()
            while let resident = settings.memory.residentBytes {
                if settings.followsMemoryLimit, round % intervalsPerLimitRead == 0 {
                    limit = settings.memory.limitBytes
                }
                round += 1
                growth.update(residentBytes: resident, limitBytes: limit, in: settings.exits)
                let thresholdPercent = wasShort ? pressureEndPercent : pressureStartPercent
                let isShort = resident > limit / 100 * thresholdPercent
                if isShort != wasShort {
                    logChange(isShort: isShort, residentBytes: resident, limitBytes: limit, to: logger)
                }
                // Evict in every interval of pressure, and tell the shards once more when it ends.
                if isShort || wasShort {
                    for shard in shards {
                        shard.executor.post { applyMemoryPressure(shard, isShort: isShort) }
                    }
                    apus_allocator_trim()
                }
                wasShort = isShort
                try await Task.sleep(for: interval)
            }
        }
    }

    private static func logChange(isShort: Bool, residentBytes: Int, limitBytes: Int, to logger: Logger) {
        let usage = "the node uses \(residentBytes >> 20) of \(limitBytes >> 20) MiB of memory"
        let effect = isShort ? "rejects new actors" : "accepts new actors again"
        logger.warning("\(usage), and \(effect)")
    }

    /// Updates a shard's memory pressure flag, and hibernates idle actors while memory is short.
    private static func applyMemoryPressure(_ shard: Shard, isShort: Bool) {
        shard.liveActors.capacity.setMemoryPressure(isShort: isShort)
        guard isShort else { return }
        // Use separate jobs, because hibernation runs user code, which may trap.
        for _ in 0..<min(evictionJobsMax, shard.liveActors.count) {
            shard.post {
                guard !shard.isStopping else { return }
                shard.liveActors.evict(downTo: 0, besides: nil)
            }
        }
    }
}
