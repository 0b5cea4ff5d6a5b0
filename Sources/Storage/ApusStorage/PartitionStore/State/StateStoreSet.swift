import ApusBase
import DequeModule
import Synchronization

/// Counters that all of a node's state stores share.
final class StateStoreUsage: Sendable {
    /// The number of open state stores.
    let openCount = Atomic<Int>(0)
    /// A logical clock that advances with each use of a state store, for LRU eviction.
    let clock = Atomic<UInt64>(0)
    /// The raw value of the data directory's format version, or 0 if the directory predates version 3.
    let markedVersion = Atomic<UInt8>(0)
    let damage: DamageRegistry = DamageRegistry()
}

/// The state stores of all partitions. It limits the number of open ones, because each uses memory and two
/// file descriptors.
struct StateStoreSet: Sendable {
    let stores: [StateStore]
    private let sharedUsage = StateStoreUsage()
    private let openMax: Int

    init(partitionCount: Int, parts: String, openMax: Int) {
        self.openMax = max(1, openMax)
        let use = sharedUsage
        stores = (0..<partitionCount).map {
            StateStore(partition: PartitionID($0), parts: parts, use: use)
        }
    }

    subscript(index: Int) -> StateStore { stores[index] }
    var count: Int { stores.count }
    var damage: DamageRegistry { sharedUsage.damage }

    /// The directory's format version. Each state store is raised to this version on its next write.
    var markedVersion: FormatVersion? {
        get {
            let number = sharedUsage.markedVersion.load(ordering: .acquiring)
            return number == 0 ? nil : FormatVersion(rawValue: number)
        }
        nonmutating set { sharedUsage.markedVersion.store(newValue?.rawValue ?? 0, ordering: .releasing) }
    }

    /// Whether the directory's format version includes page checksums.
    var usesChecksums: Bool { markedVersion.map { $0 >= .v6 } ?? false }

    var openCount: Int { sharedUsage.openCount.load(ordering: .relaxed) }

    /// Closes the least recently used state stores if too many are open. Call it after any access that may
    /// have opened a store. It closes a few more than necessary, so that it rarely has to scan all stores.
    func closeIdle() {
        let surplus = openCount - openMax
        guard surplus > 0 else { return }
        let open = stores.compactMap { tables in
            tables.lastUseIfOpen.map { (since: $0, tables: tables) }
        }
        let oldest = open.sorted { $0.since < $1.since }.prefix(surplus + openMax / 16)
        for entry in oldest { entry.tables.closeIfIdle() }
    }

    /// Closes idle state stores once they make up half of the open ones. Call it once per interval.
    /// - Parameters:
    ///   - marks: the value of `StateStoreUsage.clock` at the end of each recent interval.
    ///   - afterEach: called after each state store is closed.
    /// - Returns: the number of closed state stores.
    func closeUnused(_ marks: inout Deque<UInt64>, afterEach: () -> Void = {}) -> Int {
        marks.append(sharedUsage.clock.load(ordering: .relaxed))
        guard marks.count > intervalsUntilClosed, let past = marks.popFirst(), openCount > 0 else {
            return 0
        }
        let unused = stores.filter { $0.lastUseIfOpen.map { $0 <= past } ?? false }
        // Close stores only if at least half of the open ones are unused. Under light load some stores are
        // always idle, and reopening them would delay requests.
        guard unused.count * 2 >= openCount else { return 0 }
        for tables in unused {
            tables.closeIfIdle(staysLocked: count <= openMax)
            afterEach()
        }
        return unused.count
    }

    /// Longer than a sweep of the applier, so that a partition under steady load is never reopened.
    var intervalsUntilClosed: Int { ApplyQueue.sweepRoundsMax(partitionCount: count) + 1 }

    func shutDown() {
        for tables in stores { tables.shutDown() }
        damage.removeObservers()
    }
}
