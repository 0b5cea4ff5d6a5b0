import ApusBase
import ApusClusterCore
import ApusProtocol
import Synchronization

/// Holds this node's latest partition map. `ControlDriver` publishes it, and any thread can read it.
package final class MapCache: Sendable {
    private struct Waiter {
        var isMatch: @Sendable (ClusterMap) -> Bool
        var continuation: CheckedContinuation<ClusterMap, Never>
    }

    private struct State {
        var map: ClusterMap?
        /// The owners, indexed by partition, so that routing a request does not copy the map.
        var owners: [NodeID?] = []
        var waiters: [Waiter] = []
    }

    private let state = Mutex(State())
    let routeIndex = Mutex(RouteState())
    /// Whether this node can reach neither a majority of the voters nor the replicas needed to serve any
    /// partition.
    let isIsolated = Atomic<Bool>(false)
    /// Whether this process is registered, and has recently reached a majority of the voters.
    package let isConfirmed: Atomic<Bool> = Atomic(false)
    /// Whether this node's replicas have been in sync at some time since the process started.
    let hasCaughtUp = Atomic<Bool>(false)
    /// Whether this process has seen the cluster's bootstrap, and its replicas cannot take over yet.
    let isBootstrapping: Atomic<Bool> = Atomic(false)
    /// The durations of the failovers in which this node became the new owner, by cause.
    let failoverDurations = Mutex<[String: LatencyHistogram]>([:])

    /// The running nodes that this node has been unable to reach for several seconds.
    let lostPeers: Mutex<[NodeID]> = Mutex([])
    /// The limits that free disk space puts on new replicas.
    let space: Mutex<SpaceLimits> = Mutex(SpaceLimits())

    private let partitionsLowOnDisk = Mutex<Set<PartitionID>>([])
    /// Whether `partitionsLowOnDisk` is non-empty. Requests check this flag first to avoid taking the lock.
    private let isAnyLowOnDisk = Atomic<Bool>(false)

    private let format = Atomic<UInt8>(FormatVersion.oldestWritable.rawValue)

    /// The cluster's format version, which never decreases. It is at least `oldestWritable`, although a
    /// starting node has no map, and may then receive one from before an upgrade.
    package var formatVersion: FormatVersion { FormatVersion(rawValue: format.load(ordering: .relaxed)) }

    private let era: Mutex<MessageEra> = Mutex(.zero)

    /// The map's `firstEra`. Every message reads it, so it does not share the lock of the map.
    var firstEra: MessageEra { era.withLock { $0 } }

    package var map: ClusterMap? { state.withLock { $0.map } }

    /// Returns the partition's owner according to this node's map, or nil if it has none.
    func owner(of partition: PartitionID) -> NodeID? {
        state.withLock { state in
            partition.rawValue < state.owners.count ? state.owners[Int(partition.rawValue)] : nil
        }
    }

    /// Whether a replica of the partition is on a member that is low on disk.
    func isLowOnDisk(_ partition: PartitionID) -> Bool {
        isAnyLowOnDisk.load(ordering: .relaxed) && partitionsLowOnDisk.withLock { $0.contains(partition) }
    }

    func setLowOnDisk(_ partitions: Set<PartitionID>) {
        partitionsLowOnDisk.withLock { $0 = partitions }
        isAnyLowOnDisk.store(!partitions.isEmpty, ordering: .relaxed)
    }

    func publish(_ map: ClusterMap) {
        format.store(max(map.formatVersion, .oldestWritable).rawValue, ordering: .relaxed)
        era.withLock { $0 = map.firstEra }
        let ready = state.withLock { state in
            state.map = map
            state.owners = map.partitions.map { $0.owner?.node }
            let ready = state.waiters.filter { $0.isMatch(map) }
            if !ready.isEmpty { state.waiters.removeAll { $0.isMatch(map) } }
            return ready
        }
        for waiter in ready { waiter.continuation.resume(returning: map) }
        publishRoutes(map)
    }

    /// Returns the current map if it satisfies the predicate, or waits for the first map that does.
    package func first(
        where isMatch: @escaping @Sendable (ClusterMap) -> Bool
    ) async -> ClusterMap {
        await withCheckedContinuation { continuation in
            let found = state.withLock { state -> ClusterMap? in
                if let map = state.map, isMatch(map) { return map }
                state.waiters.append(Waiter(isMatch: isMatch, continuation: continuation))
                return nil
            }
            if let found { continuation.resume(returning: found) }
        }
    }
}
