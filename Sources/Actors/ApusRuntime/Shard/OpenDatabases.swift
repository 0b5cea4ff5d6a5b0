import DequeModule
import Synchronization

/// Limits the open SQLite connections of a shard's actors, each of which uses about 100 KB. Above `countMax`,
/// connections that were not used recently are closed. They reopen on demand.
final class OpenDatabases: Sendable {
    private struct Entry: Sendable {
        weak var database: LiveDatabase?
    }

    static let countMax = 256

    private let entries = Mutex<Deque<Entry>>([])

    /// Registers a newly opened connection, and evicts others if necessary.
    func add(_ database: LiveDatabase) {
        entries.withLock { entries in
            entries.append(Entry(database: database))
            // Use second-chance eviction, which takes at most two passes and amortized constant time.
            var stepsLeft = 2 * entries.count
            while entries.count > Self.countMax, stepsLeft > 0, let oldest = entries.popFirst() {
                stepsLeft -= 1
                // Never close the new database: its caller holds its lock.
                guard let other = oldest.database else { continue }
                if other === database || !other.closeIfUnused() { entries.append(oldest) }
            }
        }
    }
}
