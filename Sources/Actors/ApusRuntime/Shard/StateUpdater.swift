import Apus
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Logging

/// Briefly wakes the hibernated actors whose state is outdated, for kinds that set `updatesInBackground`.
///
/// The activation does the update, so it is atomic and isolated like any other. The scan needs no stored
/// cursor, because each state shows whether it is current.
struct StateUpdater {
    private static let actorsPerBatch: Int = 64

    let shards: [Shard]
    let kinds: [any ActorKindDefinition]

    /// Starts the update task, or returns nil if no kind needs it. Yield a partition to the returned
    /// continuation to update its actors.
    static func start(on shards: [Shard]) -> AsyncStream<PartitionID>.Continuation? {
        let kinds = shards[0].kinds.values.filter { $0.stateCoding.type.updatesInBackground }
        let settings = shards[0].settings
        guard !kinds.isEmpty, settings.replayCheck == nil, settings.steppedSeed == nil else { return nil }
        let (partitions, continuation) = AsyncStream<PartitionID>.makeStream()
        let task = Task {
            for await partition in partitions {
                try await StateUpdater(shards: shards, kinds: kinds).updatePartition(partition)
            }
        }
        continuation.onTermination = { _ in task.cancel() }
        return continuation
    }

    private func updatePartition(_ partition: PartitionID) async throws {
        let shard = shards[Int(partition.rawValue) % shards.count]
        while await shard.executor.run({ shard.partitions[partition]?.isServing == true }) {
            do {
                if shard.store.formatVersion >= .v4 {
                    for kind in kinds { try await update(kind, in: partition, on: shard) }
                    return
                }
            } catch let error as StoreError where !error.isTransient {
                if case .closed = error { throw CancellationError() }
                return shard.logger.error("cannot update states in partition \(partition.rawValue): \(error)")
            } catch {
                shard.logger.debug("the state update of partition \(partition.rawValue) restarts: \(error)")
            }
            try await Task.sleep(for: .seconds(1))
        }
    }

    private func update(
        _ kind: any ActorKindDefinition, in partition: PartitionID, on shard: Shard
    ) async throws {
        var last = nil as ActorAddress?
        var count = 0
        repeat {
            try Task.checkCancellation()
            let page = try await Thread.run(name: "apus-backfill") { [last] in
                try shard.store.actors(
                    in: partition, kind: kind.name, limit: Self.actorsPerBatch, after: last)
            }
            last = page.last?.address
            let outdated = page.filter { Self.mayWake($0) && kind.stateCoding.isOutdated($0.state ?? []) }
                .map(\.id)
            guard !outdated.isEmpty else { continue }
            // Wake each actor in a separate job, because its code may trap.
            for id in outdated {
                shard.executor.post {
                    if let owned = shard.partitions[partition], owned.isServing { owned.actors.wake(id) }
                }
            }
            // Wait until the batch is applied, so that the update cannot build up a backlog.
            _ = try await PartitionVisit.run(in: [partition], of: shards) { _ in }
            for id in outdated {
                shard.executor.post {
                    guard let actor = shard.partitions[partition]?.actors[id], actor.canHibernate else {
                        return
                    }
                    actor.deactivation.hibernate()
                }
            }
            count += outdated.count
        } while last != nil
        guard count > 0 else { return }
        shard.logger.info(
            "woke \(count) \(kind.name) actors in partition \(partition.rawValue) to update their state"
        )
    }

    /// Returns false for destroyed and parked actors, and for runs that crashed the process (stalled, with no
    /// wake time).
    private static func mayWake(_ actor: StoredActor) -> Bool {
        let run = try? actor.runRecord()
        return !actor.isTombstone && run?.parking == nil && (run?.status != .stalled || actor.wakeAt != nil)
    }
}
