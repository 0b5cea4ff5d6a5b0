import ApusActorCore
import ApusBase
import DequeModule

/// Wakes the runs that were already waiting for a limit or a job when the epoch began, so that they use any
/// limits, tasks and inputs that a deployment has changed.
///
/// Most epochs do not follow a deployment, so only a few runs are woken per second. The batch size grows when
/// replayed runs drop their claims, which indicates changed code.
final class InheritedClaims {
    private static let batchSizes: ClosedRange<Int> = 2...64
    private static let examinedMax: Int = 128
    private static let intervalMicros: UInt64 = 1_000_000

    private var pending: Deque<StepClaim> = []
    private var batch: [StepClaim] = []
    /// The position among the paged claims, which follow `pending`; nil if none remain.
    var cursor: [UInt8]?

    func add(_ claim: StepClaim) {
        claim.isInherited = true
        pending.append(claim)
    }

    func removeAll() {
        pending = []
        batch = []
    }

    /// Schedules `wakeNext` if any claims remain.
    func schedule(in partition: OwnedPartition) {
        guard !pending.isEmpty || cursor != nil else { return }
        partition.timers.schedule(
            ComponentTimer.inheritedClaims.id, at: partition.shard.reading.wall.rawValue + Self.intervalMicros
        )
    }

    /// The size of the next batch. It doubles if a run of the last batch dropped its claim.
    private var nextBatchSize: Int {
        let hasCodeChanged = batch.contains { $0.isInherited && $0.phase == .removed }
        guard hasCodeChanged else { return Self.batchSizes.lowerBound }
        return min(2 * batch.count, Self.batchSizes.upperBound)
    }

    /// Takes the next claim in memory, or else loads the next paged one.
    private func takeNext(pager: ClaimPager) -> StepClaim? {
        pending.popFirst() ?? pager.loadNextLimitWaiter(at: &cursor, stride: .claim)
    }

    /// Wakes the runs of the next batch of claims that are still inherited and waiting, and schedules the
    /// following batch.
    func wakeNext(in partition: OwnedPartition) {
        let size = nextBatchSize
        batch = []
        for _ in 0..<Self.examinedMax where batch.count < size {
            let claim = takeNext(pager: partition.claims.pager)
            guard let claim else { break }
            guard claim.isInherited, [.waitingForLimit, .running].contains(claim.phase) else { continue }
            batch.append(claim)
            // Wake each actor in a separate work item, because its code may trap.
            partition.shard.post {
                guard partition.isServing, !partition.shard.isStopping else { return }
                partition.loader.whenCached(.wake(claim.record.actor)) {
                    if partition.isServing { partition.claims.wakeActor(of: claim) }
                }
            }
        }
        schedule(in: partition)
    }
}
