import Apus
import ApusBase

/// Deletes a partition's expired actors and idempotency keys in the background. Each small batch starts after
/// the previous batch is committed.
final class Sweeper {
    private unowned let partition: OwnedPartition
    let expirySweep: ExpirySweep
    private let keySweep: KeySweep
    /// Whether a batch is being read, or its deletions are waiting for their commit.
    private(set) var isStepping = false

    init(_ partition: OwnedPartition) {
        self.partition = partition
        expirySweep = ExpirySweep(partition)
        keySweep = KeySweep(partition)
    }

    /// Schedules the sweeps. Call this whenever the partition starts or resumes serving.
    func start() {
        expirySweep.start()
        armTimer()
    }

    /// Schedules an actor's expiry. Call it when the actor is unloaded, or when it can expire while still in
    /// memory.
    func scheduleExpiry(_ actor: LiveActor) {
        guard let period = actor.kind.shortestRetention else { return }
        if actor.kind.retention.start == .lastUse, let lastUse = actor.parts.retention.lastUse,
            expirySweep.isDistant(lastUse + period)
        {
            expirySweep.leaveToScan(actor.id, at: lastUse + period)
            armTimer()
            return
        }
        partition.loader.whenCached(.wake(actor.id)) { [partition, id = actor.id] in
            guard !partition.hasEnded else { return }
            partition.sweeper.expirySweep.scheduleExpiry(id)
            partition.sweeper.armTimer()
        }
    }

    /// When the next batch is due, in microseconds since 1970.
    fileprivate var nextDueTime: UInt64 { min(expirySweep.nextDueTime ?? .max, keySweep.nextDueTime) }

    private func armTimer() {
        guard !isStepping, partition.isServing else { return }
        partition.shard.partitions.sweeps.schedule(partition.id, at: nextDueTime, on: partition.shard)
    }

    fileprivate func step() {
        let partition = partition
        let shard = partition.shard
        guard !isStepping, partition.isServing, !shard.isStopping else { return }
        isStepping = true
        keySweep.readIfDue {
            guard !partition.hasEnded else { return }
            partition.sweeper.expirySweep.step { partition.sweeper.delete(expired: $0) }
        }
    }

    private func delete(expired: [ActorID]) {
        let partition = partition
        let shard = partition.shard
        let position = partition.position
        guard !partition.hasEnded else { return }
        if partition.isServing, !shard.isStopping { keySweep.step() }
        guard !expired.isEmpty || partition.position > position else {
            endStep()
            return
        }
        shard.post { partition.sweeper.expire(expired[...]) }
    }

    /// Expires one actor after another, and ends the step when their records are committed.
    private func expire(_ actors: ArraySlice<ActorID>) {
        let partition = partition
        guard !partition.hasEnded else { return }
        guard let id = actors.first else {
            partition.shard.whenCommitted(partition, .call { partition.sweeper.endStep() })
            return
        }
        partition.loader.whenCached(.wake(id)) {
            // Post the next job first, so that a trap in this actor does not skip the others.
            partition.shard.post { partition.sweeper.expire(actors.dropFirst()) }
            partition.sweeper.expirySweep.expire(id)
        }
    }

    private func endStep() {
        isStepping = false
        armTimer()
    }
}

extension ActorHost {
    /// Whether any partition has a sweep that is due or in progress.
    package func isSweeping() async -> Bool {
        for shard in shards {
            let isSweeping: Bool = await shard.executor.run {
                shard.partitions.values.contains {
                    $0.sweeper.isStepping || $0.sweeper.nextDueTime <= shard.reading.wall.rawValue
                }
            }
            if isSweeping { return true }
        }
        return false
    }
}

/// The timers of the sweepers on one shard.
///
/// They are separate from the shard's other timers, so that tests that advance to the next deadline skip
/// them.
final class SweepTimers {
    /// The pause between sweep batches, which leaves most of the shard's time for requests.
    private static let pauseMicros: UInt64 = 2_000

    private var timers = TimerCore<PartitionID>()
    private var pausedUntil: UInt64 = 0
    /// When `fire` must next be called, in microseconds since 1970.
    private(set) var nextDueTime = UInt64.max

    func schedule(_ partition: PartitionID, at time: UInt64, on shard: Shard) {
        timers.schedule(partition, at: time)
        refresh(shard)
    }

    /// Runs one sweep batch for the most overdue partition.
    func fire(on shard: Shard) {
        let now = shard.reading.wall.rawValue
        let partition = timers.popDue(now)
        if shard.time.clock.isRealTime { pausedUntil = now + Self.pauseMicros }
        refresh(shard)
        if let partition { shard.partitions[partition]?.sweeper.step() }
    }

    private func refresh(_ shard: Shard) {
        nextDueTime = max(timers.nextDeadline() ?? .max, pausedUntil)
        if nextDueTime <= shard.reading.wall.rawValue { shard.checkTimersSoon() }
    }
}
