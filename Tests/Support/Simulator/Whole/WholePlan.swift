import ApusBase

/// The settings of a whole-node simulation, in which every process runs a real host with real actors.
package struct WholePlan: Hashable, Sendable {
    package var shardCount = 2
    package var accountCount = 6
    package var tellerCount = 2
    package var errandCount = 3
    /// The idle time after which an actor hibernates.
    package var idleMicros: UInt64 = 20_000
    /// The maximum delay before committed records are applied.
    package var applyMicrosMax: UInt64 = 20_000
    /// Whether nodes use the real store with real files, on disks that can lose power.
    package var hasFiles = false
    /// The maximum wall-clock error when a process starts.
    package var clockErrorMicros: UInt64 = 0
    /// The maximum error that a host's clock can accumulate by slewing toward a wall clock that has jumped.
    /// It is 1% of the simulation's length (D43).
    package var driftMicros: UInt64 = 0
    /// The probability, in percent, that a round skips a shard.
    package var laggingPercent: UInt64 = 10
    /// The percentage of mock service calls that fail.
    package var failurePercent: UInt64 = 10
    package var unansweredPercent: UInt64 = 10
    /// The maximum response delay of the mock service. Steps time out after 400 ms.
    package var replyMicrosMax: UInt64 = 50_000
    /// Whether clients call the trapping actor. Trapped threads are leaked, so few plans enable this.
    package var hasPoison = false
    /// Whether clients start `Errand` jobs. If enabled, clients spend most of their time waiting for jobs.
    package var hasJobs = true
    /// The longest pause of a client between a response and its next call.
    package var pauseMicrosMax: UInt64 = 60_000

    /// Whether `Batch` runs use limits and workers.
    package var hasWorkers: Bool = false

    /// Whether tellers call each other, and check the order of receipts and responses.
    package var hasAudits: Bool = false

    /// The seeds from this one on have audits instead of workers.
    package static let firstAuditSeed: UInt64 = 2_000_000
    /// The seeds from this one on have workers.
    package static let firstWorkerSeed: UInt64 = 1_000_000

    package init() {}

    var timeErrorMicros: UInt64 { clockErrorMicros + driftMicros }
}

extension SimulationSettings {
    /// Derives a whole-node plan from a seed, based on the faults and limits of `swarm`.
    package static func whole(seed: UInt64, machines: Int? = nil, copies: Int? = nil) -> Self {
        var settings = swarm(seed: seed, machines: machines, copies: copies)
        var random = SplitMix64(seed: seed ^ 0x5748_4F4C)
        func pick<Value>(_ values: Value...) -> Value {
            values[Int.random(in: 0..<values.count, using: &random)]
        }
        settings.partitionCount = pick(2, 4, 8)
        settings.clientCount = pick(3, 8)
        settings.faultyMicros = pick(6_000_000, 12_000_000, 20_000_000)
        // Halve the fault rates, so that workflows make progress between faults.
        for rate in FaultRates.all { settings.faults[keyPath: rate] *= 2 }
        var plan = WholePlan()
        plan.shardCount = pick(1, 2)
        plan.accountCount = pick(2, 6, 12)
        plan.tellerCount = pick(1, 3)
        plan.errandCount = pick(1, 4)
        plan.idleMicros = pick(1_000, 5_000, 200_000, 10_000_000)
        plan.applyMicrosMax = pick(1_000, 20_000, 300_000)
        plan.laggingPercent = pick(0, 10, 60)
        plan.failurePercent = pick(0, 10, 40)
        plan.unansweredPercent = pick(0, 10, 30)
        plan.replyMicrosMax = pick(5_000, 50_000, 1_500_000)
        plan.clockErrorMicros = pick(0, 0, 300_000, 3_000_000)
        plan.hasFiles = pick(false, false, true)
        settings.faults.clockJump = pick(0, 0, 1_500_000, 4_000_000)
        if settings.faults.clockJump > 0 {
            plan.driftMicros = (settings.faultyMicros + settings.healMicros) / 100
        }
        if plan.hasFiles {
            // Disable disk rollbacks and trimming, because rollbacks and snapshots are simulated only for
            // in-memory disks.
            (settings.faults.image, settings.faults.rollback, settings.faults.trim) = (0, 0, 0)
            settings.faults.setBack = 0
        }
        plan.hasPoison = pick(false, false, false, false, false, false, false, true)
        plan.hasAudits = seed >= WholePlan.firstAuditSeed
        plan.hasWorkers = seed >= WholePlan.firstWorkerSeed && !plan.hasAudits
        if plan.hasAudits {
            plan.tellerCount = 3
            plan.hasJobs = false
        }
        settings.whole = plan
        return settings
    }
}
