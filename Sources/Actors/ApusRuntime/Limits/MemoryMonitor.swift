import ApusExecutor
import CApusSupport
import Logging

/// Protects a node that is close to `HostSettings.memoryBytesMax`: its shards hibernate idle actors, reject
/// new actors, and do not increase the number of running steps. Also makes room for `WaitingLoads`.
enum MemoryMonitor {
    private static let interval = Duration.milliseconds(250)
    /// The time between two readings while waiting loads make progress.
    private static let loadInterval: Duration = .milliseconds(50)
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
        guard let initialLimit = settings.memoryBytesMax, let budget = settings.loadBudget else { return nil }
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
                let demand: LoadBudget.Demand = budget.update(residentBytes: resident, limitBytes: limit)
                if isShort || wasShort || demand.hasRefusedLoad {
                    for shard in shards {
                        shard.executor.post {
                            shard.liveActors.capacity.setMemoryPressure(isShort: isShort)
                            if isShort || demand.hasRefusedLoad { evictIdleActors(of: shard) }
                            if demand.hasRefusedLoad { resumeLoads(of: shard, within: budget) }
                        }
                    }
                    apus_allocator_trim()
                }
                wasShort = isShort
                let isLoading: Bool = demand.hasRefusedLoad && demand.hasAdmittedLoad
                try await Task.sleep(for: isLoading ? loadInterval : interval)
            }
        }
    }

    private static func logChange(isShort: Bool, residentBytes: Int, limitBytes: Int, to logger: Logger) {
        let usage = "the node uses \(residentBytes >> 20) of \(limitBytes >> 20) MiB of memory"
        let effect = isShort ? "rejects new actors" : "accepts new actors again"
        logger.warning("\(usage), and \(effect)")
    }

    private static func resumeLoads(of shard: Shard, within budget: LoadBudget) {
        var roomBytes: Int = budget.roomBytes
        for partition in shard.partitions.values {
            partition.loader.waitingLoads.resume(within: &roomBytes)
            if !partition.loader.waitingLoads.isEmpty { budget.keepWaiting() }
        }
    }

    private static func evictIdleActors(of shard: Shard) {
        // Use separate jobs, because hibernation runs user code, which may trap.
        for _ in 0..<min(evictionJobsMax, shard.liveActors.count) {
            shard.post {
                guard !shard.isStopping else { return }
                shard.liveActors.evict(downTo: 0, besides: nil)
            }
        }
    }
}
