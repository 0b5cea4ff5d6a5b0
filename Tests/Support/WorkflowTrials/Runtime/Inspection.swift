import ApusBase
import ApusStorage
import Synchronization

@testable import ApusExecutor
@testable import ApusRuntime
@testable import ApusTesting

// Accessors that only tests need.

extension MemoryStore {
    /// Returns a copy in which `partition` is reverted to its contents in `earlier`, to simulate data loss
    /// from a forced promotion.
    func reopened(reverting partition: PartitionID, to earlier: MemoryStore) -> MemoryStore {
        var tables = mutableState.withLock { $0.tables }
        let old = earlier.mutableState.withLock { $0.tables }
        tables.logEnds[partition] = old.logEnds[partition]
        tables.rows[partition] = old.rows[partition]
        tables.partitionItems[partition] = old.partitionItems[partition]
        return MemoryStore(copying: tables, of: self, crashAfter: nil)
    }

    /// Overwrites every actor's state, to simulate data from another version of the program.
    func overwriteStates(with state: [UInt8]) {
        mutableState.withLock { live in
            for (partition, rows) in live.tables.rows {
                for id in rows.keys {
                    live.tables.rows[partition]?[id]?.stored.state = state
                    live.tables.rows[partition]?[id]?.items[.stateEdit] = nil
                }
            }
        }
    }

    /// The actor-level item spaces that have been modified so far.
    var usedSpaces: Set<ItemSpace> { mutableState.withLock { $0.tables.usedSpaces } }
}

extension ActorHost {
    /// Quarantines an in-memory actor as if its code had trapped repeatedly. For tests.
    func quarantine(_ actor: ActorAddress, _ reason: String) async {
        let shard = shard(of: ring.partition(of: actor))
        await shard.executor.run { shard.partition(of: actor)?.actors[actor]?.faults.quarantine(reason) }
    }
}
