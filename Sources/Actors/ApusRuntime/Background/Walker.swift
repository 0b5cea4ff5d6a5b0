import ApusBase
import ApusExecutor

/// Runs the background tasks of a partition, one page at a time, while the partition is served (D243).
final class Walker {
    private unowned let partition: OwnedPartition
    let expiry: ExpirySweep
    private let schedules: ScheduleReview
    let declarations: ScheduleBackfill
    private let attributes: AttributeBackfill
    private let states: StateUpdater
    /// The walk that has waited longest is first.
    private var walks: [any AnyWalk]
    private var lastStepTime: UInt64 = 0
    private var deferredChanges: [TurnOperation] = []

    init(_ partition: OwnedPartition) {
        self.partition = partition
        expiry = ExpirySweep(partition)
        schedules = ScheduleReview(partition)
        declarations = ScheduleBackfill(partition)
        attributes = AttributeBackfill(partition)
        states = StateUpdater(partition)
        walks = [
            Walk(expiry, in: partition), Walk(KeySweep(partition), in: partition),
            Walk(schedules, in: partition), Walk(attributes, in: partition), Walk(states, in: partition),
            Walk(declarations, in: partition),
        ]
    }

    var isStepping: Bool { walks.contains { $0.isStepping } }
    /// When the next page is due, in microseconds since 1970.
    var dueTime: UInt64 { partition.hold.isActive ? .max : walks.reduce(.max) { min($0, $1.dueTime) } }

    func contains(_ walk: any AnyWalk) -> Bool { walks.contains { $0 === walk } }

    /// Schedules the tasks. Call this whenever the partition starts or resumes serving.
    func start() {
        expiry.start()
        states.requestScan()
        reviewSchedules()
        backfillSchedules()
        backfillAttributes()
    }

    /// Reviews the schedules, unless that was done with the current rules of all time zones.
    func reviewSchedules() {
        schedules.requestScan()
        armTimer()
    }

    func backfillSchedules() {
        declarations.requestScan()
        armTimer()
    }

    func backfillAttributes() {
        attributes.requestScan()
        armTimer()
    }

    /// Records changes of the partition's own items. An empty partition defers them until its first actor
    /// exists, so that it needs no file.
    func store(_ changes: [TurnOperation]) {
        deferredChanges += changes
        if partition.position > .zero { storeDeferredChanges() }
    }

    /// Call this after creating an actor.
    func storeDeferredChanges() {
        guard !deferredChanges.isEmpty else { return }
        partition.record(exchange(&deferredChanges, with: []).map(TurnOperation.ofPartition))
    }

    /// Call this after changing the due time of a task outside its step.
    func armTimer() {
        guard partition.mayStartWork else { return }
        // Queue behind the partitions that have waited longer, so that a long scan does not delay them.
        let time: UInt64 = max(dueTime, lastStepTime)
        partition.shard.partitions.walks.schedule(partition.id, at: time, on: partition.shard)
    }

    /// Starts the next page of one task that is due.
    func step() {
        guard partition.mayStartWork, !partition.shard.isStopping else { return }
        let now: UInt64 = partition.shard.reading.wall.rawValue
        lastStepTime = now
        if let index = walks.firstIndex(where: { $0.dueTime <= now }) {
            let walk: any AnyWalk = walks.remove(at: index)
            walks.append(walk)
            walk.step()
        }
        armTimer()
    }
}

extension ActorHost {
    /// Whether any partition has a background task that is due or in progress.
    package func isSweeping() async -> Bool {
        for shard in shards {
            let isSweeping: Bool = await shard.executor.run {
                shard.partitions.values.contains {
                    $0.walker.isStepping || $0.walker.dueTime <= shard.reading.wall.rawValue
                }
            }
            if isSweeping { return true }
        }
        return false
    }
}
