import ApusBase
import Synchronization

/// The partitions whose state store is damaged on this node. It is thread-safe.
///
/// A partition is registered before any caller receives the error that revealed its damage (D100), and stays
/// registered until a snapshot replaces its state store.
package final class DamageRegistry: Sendable {
    private struct State {
        var reasons: [PartitionID: String] = [:]
        var replacedCount: Int = 0
        var observers: [@Sendable (PartitionID, String) -> Void] = []
    }

    private let state: Mutex<State> = Mutex(State())
    /// Lets the write path skip the lock.
    private let hasDamage: Atomic<Bool> = Atomic(false)

    package var isEmpty: Bool { !hasDamage.load(ordering: .acquiring) }

    /// A description of each partition's damage.
    package var reasons: [PartitionID: String] { state.withLock { $0.reasons } }

    /// The number of damaged state stores that were rebuilt here or on another node since the store opened.
    package var replacedCount: Int { state.withLock { $0.replacedCount } }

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

    func removeObservers() { state.withLock { $0.observers = [] } }

    func add(_ partition: PartitionID, reason: String) {
        let observers = state.withLock { state in
            state.reasons[partition] = reason
            hasDamage.store(true, ordering: .releasing)
            return state.observers
        }
        for observer in observers { observer(partition, reason) }
    }

    func recordReplacement(of partition: PartitionID) {
        state.withLock { state in
            let reason: String? = state.reasons.removeValue(forKey: partition)
            if reason != nil { state.replacedCount += 1 }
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
