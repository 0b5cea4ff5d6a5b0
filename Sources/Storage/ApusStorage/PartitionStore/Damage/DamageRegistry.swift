import ApusBase
import Synchronization

/// The partitions whose state store is damaged on this node. It is thread-safe.
///
/// A partition is registered before any caller receives the error that revealed its damage (D100), and stays
/// registered until a snapshot replaces its state store or `DamageRecovery` returns it to service.
package final class DamageRegistry: Sendable {
    private struct State {
        var reasons: [PartitionID: String] = [:]
        var acknowledged: Set<PartitionID> = []
        var differing: Set<PartitionID> = []
        var replacedCount: Int = 0
        var repaired: Set<PartitionID> = []
        var relapseCount: Int = 0
        /// The value of `replacedCount` at the last relapse.
        var replacedCountAtRelapse: Int = 0
        var recoveryObservers: [@Sendable (PartitionID, LogEnd) -> Void] = []
        var observers: [@Sendable (PartitionID, String) -> Void] = []
        var lackingLedger: Set<PartitionID> = []
    }

    private let state: Mutex<State> = Mutex(State())
    /// Lets the write path skip the lock.
    private let hasDamage: Atomic<Bool> = Atomic(false)

    package var isEmpty: Bool { !hasDamage.load(ordering: .acquiring) }

    /// A description of each partition's damage.
    package var reasons: [PartitionID: String] { state.withLock { $0.reasons } }

    /// The number of damaged state stores that have recovered or were rebuilt since the store opened.
    package var replacedCount: Int { state.withLock { $0.replacedCount } }

    /// How often damage has returned to a repaired partition. One fault that affects many state
    /// stores at once counts once.
    package var relapseCount: Int { state.withLock { $0.relapseCount } }

    /// The partitions whose contents differ from those of another replica. They stay in service (D223).
    package var differingPartitions: Set<PartitionID> { state.withLock { $0.differing } }

    package func reason(for partition: PartitionID) -> String? { isEmpty ? nil : reasons[partition] }

    package func contains(_ partition: PartitionID) -> Bool { reason(for: partition) != nil }

    /// Calls `observer` for each damaged partition, now and later. It runs on the thread that finds the
    /// damage, and must neither block nor read the store.
    package func observe(_ observer: @escaping @Sendable (PartitionID, _ reason: String) -> Void) {
        let known: [PartitionID: String] = state.withLock { state in
            state.observers.append(observer)
            return state.reasons
        }
        for (partition, reason) in known.sorted(by: { $0.key < $1.key }) { observer(partition, reason) }
    }

    /// Calls `observer` with the last applied record of each state store that recovers without a snapshot.
    /// The rules of `observe` apply, and the calls for one partition are in order.
    package func observeRecoveries(_ observer: @escaping @Sendable (PartitionID, LogEnd) -> Void) {
        state.withLock { $0.recoveryObservers.append(observer) }
    }

    /// The partitions whose state store was opened with checkpointed pages, but without a `PageLedger`.
    package var partitionsLackingLedger: Set<PartitionID> { state.withLock { $0.lackingLedger } }

    func recordMissingLedger(of partition: PartitionID) {
        state.withLock { _ = $0.lackingLedger.insert(partition) }
    }

    /// Allows a damaged partition to recover. Call it once no record that may depend on a failed read can
    /// still be appended (D100).
    package func acknowledge(_ partition: PartitionID) {
        state.withLock { state in
            if state.reasons[partition] != nil { state.acknowledged.insert(partition) }
        }
    }

    var acknowledgedPartitions: Set<PartitionID> { state.withLock { $0.acknowledged } }

    func removeObservers() {
        state.withLock { state in
            state.observers = []
            state.recoveryObservers = []
        }
    }

    func setDiffers(_ differs: Bool, _ partition: PartitionID) {
        state.withLock { state in
            if differs {
                state.differing.insert(partition)
            } else {
                state.differing.remove(partition)
            }
        }
    }

    func add(_ partition: PartitionID, reason: String) {
        let observers = state.withLock { state in
            state.reasons[partition] = reason
            if state.repaired.contains(partition), state.replacedCountAtRelapse < state.replacedCount {
                state.relapseCount += 1
                state.replacedCountAtRelapse = state.replacedCount
            }
            hasDamage.store(true, ordering: .releasing)
            return state.observers
        }
        for observer in observers { observer(partition, reason) }
    }

    func recordRecovery(of partition: PartitionID, at end: LogEnd) {
        recordReplacement(of: partition)
        for observer in state.withLock({ $0.recoveryObservers }) { observer(partition, end) }
    }

    func recordReplacement(of partition: PartitionID) {
        state.withLock { state in
            let reason: String? = state.reasons.removeValue(forKey: partition)
            state.acknowledged.remove(partition)
            if reason != nil {
                state.replacedCount += 1
                state.repaired.insert(partition)
            }
            hasDamage.store(!state.reasons.isEmpty, ordering: .releasing)
        }
    }
}

/// Runs `body`, and returns nil if it fails because its partition is damaged.
@discardableResult
func unlessDamaged<Result>(_ body: () throws(StoreError) -> Result) throws(StoreError) -> Result? {
    do {
        return try body()
    } catch {
        guard case .partitionDamaged = error else { throw error }
        return nil
    }
}
