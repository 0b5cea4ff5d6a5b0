import ApusActorCore
import ApusBase
import ApusExecutor
import ApusStorage
import ApusWorkflowCore

/// Drives a host without threads (`HostSettings.steppedSeed`), for simulations. User code runs only inside
/// `step`, unless it explicitly switches to another executor.
extension ActorHost {
    package var shardCount: Int { shards.count }

    /// Whether a shard has queued work. Timers are not included; see `nextDeadline`.
    package func hasWork(_ shard: Int) -> Bool { shards[shard].executor.hasWork }

    /// Runs one event loop round on each shard in `chosen`, or on all shards if `chosen` is nil. Any order is
    /// valid, because real shard threads run in no fixed order.
    /// - Returns: Whether more work may be ready.
    @discardableResult
    package func step(_ chosen: [Int]? = nil) -> Bool {
        var isBusy = false
        for shard in chosen ?? Array(shards.indices) where shards[shard].executor.step() { isBusy = true }
        return isBusy
    }

    /// The earliest timer deadline, in microseconds since 1970 on the host's clock.
    package func nextDeadline() -> UInt64? {
        shards.compactMap { $0.timers.nextDeadline() }.min()
    }

    /// The earliest timer deadline, converted to microseconds of the monotonic clock. The host's time may
    /// drift from the machine's, so the result can be early, but it is never late.
    package func nextMonotonicDeadline() -> UInt64? {
        shards.compactMap { shard in
            guard let next = shard.timers.nextDeadline() else { return nil }
            let (wall, monotonic) = (shard.reading.wall.rawValue, shard.reading.monotonic)
            return next > wall ? monotonic + (next - wall) : monotonic - min(monotonic, wall - next)
        }.min()
    }

    /// The size of the messages that the outboxes have in memory. Call it between rounds.
    package var outboxMemoryBytes: Int {
        shards.reduce(0) { $0 + $1.courier.budget.usage.recentBytes + $1.courier.budget.usage.pageBytes }
    }

    /// Checks every run in memory, and the outbox of every partition. Call it between rounds.
    package func assertInvariants() {
        for shard in shards {
            for actor in shard.liveActors.values where actor.isAwake {
                actor.run.assertInvariants()
            }
            for partition in shard.partitions.values {
                partition.outbox.assertInvariants()
            }
        }
    }

    /// Begins a graceful stop by recording the status of every run.
    package func beginStop() {
        for shard in shards { shard.executor.post { shard.gracefulStop.recordRunStatuses(of: shard) } }
    }

    /// Simulates a crash. No further record, reply or message is sent, and the tasks of runs, actions and
    /// steps are cancelled to free their memory.
    package func crashAndTearDown() {
        for shard in shards {
            shard.executor.post {
                shard.gracefulStop.isStopping = true
                shard.partitions.handle(
                    shard.partitions.values.map { .standDown($0.id, $0.epoch) },
                    on: shard)
            }
        }
        var rounds = 0
        while rounds < Self.teardownRoundsMax, step() { rounds += 1 }
        for shard in shards { shard.executor.endStepped() }
    }

    /// Bounds `crashAndTearDown` in case user code ignores errors and loops forever.
    private static let teardownRoundsMax = 1_000

    /// Returns the idempotency key of the step that a history entry records.
    package static func idempotencyKey(
        of entry: HistoryEntry, actor: ActorAddress, id: ActorID, lineage: RunLineage, in store: StoreIdentity
    ) -> String {
        entry.idempotencyKey(run: LiveActor.runName(store, actor, id, lineage.withoutRestarts))
    }
}
