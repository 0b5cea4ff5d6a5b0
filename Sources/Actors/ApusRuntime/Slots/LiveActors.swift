import ApusExecutor
import CApusSupport

/// An index of the actors that a shard has in memory, with a cursor that visits them in turn for eviction.
///
/// Every operation is O(1). The slots are stored in a dense array, so the eviction order is independent of
/// the hash order: evicting in hash order leaves the remaining keys clustered, and lookups become linear.
final class LiveActors {
    private static let hibernationsPerTrim: UInt64 = 16_384

    private var slots = OpenSet<ActorSlot>()
    private var cursor = 0
    private var hibernationsAtTrim: UInt64 = 0
    /// Kinds whose workflows catch `RunClosed` and keep calling operations. Their actors do not hibernate
    /// while the run is active, because its task would leak.
    var nonHibernatingKinds: Set<String> = []
    let capacity: StepCapacity

    init(_ capacity: StepCapacity) { self.capacity = capacity }

    var count: Int { slots.count }
    var values: [LiveActor] { slots.all.compactMap(\.actor) }

    func insert(_ slot: ActorSlot) { slots.insert(slot) }
    func remove(_ slot: ActorSlot) { slots.remove(slot) }

    /// Hibernates up to two idle actors if the count exceeds `limit`. Examines at most 64 candidates.
    func evict(downTo limit: Int, besides newcomer: LiveActor?) {
        var evicted = 0
        for _ in 0..<min(64, count) where evicted < 2 && count > max(limit, 0) {
            if cursor >= count { cursor = 0 }
            let actor = slots[cursor]?.actor
            cursor += 1
            if let actor, actor !== newcomer, actor.canHibernate {
                actor.deactivation.hibernate()
                evicted += 1
            }
        }
    }

    /// Returns memory to the system after many actors have been unloaded.
    func trimAllocator(after hibernations: UInt64) {
        guard hibernations - hibernationsAtTrim >= Self.hibernationsPerTrim / (count == 0 ? 16 : 1) else {
            return
        }
        hibernationsAtTrim = hibernations
        _ = SystemThread.startIfPossible(name: "apus-trim") { apus_allocator_trim() }
    }
}

/// Tracks which actors have running work that a stop or a handover would interrupt.
struct WorkingActors {
    private let awaitsUnchangedActions: Bool
    private var busySlots: [ActorSlot] = []

    init(awaitsUnchangedActions: Bool = true) { self.awaitsUnchangedActions = awaitsUnchangedActions }

    /// The longest grace period that any running step of these actors has requested.
    var requestedDelay: Duration { busySlots.reduce(.zero) { max($0, $1.actor?.run.handoverDelay ?? .zero) } }

    /// Returns whether no actor in `group` is running user code. To stay cheap, it calls `group` again only
    /// after the actors that were busy have finished.
    mutating func haveFinished(among group: () -> [LiveActor]) -> Bool {
        busySlots = busySlots.filter { $0.actor.map(isWorking) == true }
        if busySlots.isEmpty { busySlots = group().filter(isWorking).map(\.slot) }
        return busySlots.isEmpty
    }

    private func isWorking(_ actor: LiveActor) -> Bool {
        guard actor.isRunningUserCode else { return false }
        if awaitsUnchangedActions || actor.turnSite != nil || actor.run.runningAttemptCount > 0 {
            return true
        }
        return actor.parts.runningActions.contains { $0.mustFinish && !$0.isStreamAction }
    }
}
