import Apus
import ApusExecutor
import Synchronization

/// Admits the loads of all shards by their size, so that concurrent wakes stay within the memory limit.
///
/// A load is counted by its estimate until the next reading of the process's memory includes it.
/// `MemoryMonitor` makes room for the loads that were refused, and resumes them.
final class LoadBudget: Sendable {
    /// What has happened since the previous call of `update`.
    struct Demand {
        var hasRefusedLoad: Bool = false
        var hasAdmittedLoad: Bool = false
    }

    private struct State {
        var limitBytes: Int
        /// The use up to which loads are admitted in this interval.
        var ceilingBytes: Int
        var residentBytes: Int = 0
        /// The loads in progress, which a reading may lack.
        var loadingBytes: Int = 0
        /// The loads that have ended since the last reading.
        var unreadBytes: Int = 0
        /// The use up to which the first load of this interval is admitted.
        var firstCeilingBytes: Int
        var demand: Demand = Demand()

        var roomBytes: Int {
            let topBytes: Int = demand.hasAdmittedLoad ? ceilingBytes : firstCeilingBytes
            return topBytes - residentBytes - loadingBytes - unreadBytes
        }
    }

    /// The size up to which a load never waits. `HostSettings.liveActorsMax` bounds the sum of these.
    static let smallBytesMax: Int = 16 << 10
    /// The share of the limit up to which loads are admitted at once.
    private static let freePercent: Int = 75
    /// Above `freePercent`, each interval admits half of the distance to this share.
    private static let pacedPercent: Int = 85
    /// One load in an interval may go higher, so that a large actor or a full node makes progress.
    private static let firstLoadPercent: Int = 95
    /// Estimates can be too low, so read the memory again after loads of this fraction of the limit.
    private static let readingsPerLimit: Int = 32

    private let memory: ProcessMemory
    private let state: Mutex<State>

    init(limitBytes: Int, memory: ProcessMemory) {
        self.memory = memory
        let initial = State(
            limitBytes: limitBytes, ceilingBytes: limitBytes / 100 * Self.freePercent,
            firstCeilingBytes: limitBytes / 100 * Self.firstLoadPercent)
        state = Mutex(initial)
    }

    var limitBytes: Int { state.withLock { $0.limitBytes } }
    /// The size of the largest load that would be admitted now.
    var roomBytes: Int { state.withLock { $0.roomBytes } }

    /// Whether the load fits into the half of the memory that the node's other work leaves.
    func canEverAdmit(_ size: LoadSize) -> Bool {
        size.bytes <= Self.smallBytesMax || size.bytes <= limitBytes / 2
    }

    /// Returns whether a load may start now. If so, the caller must call `endLoad`.
    func beginLoad(of size: LoadSize) -> Bool {
        guard size.bytes > Self.smallBytesMax else { return true }
        return state.withLock { state in
            let isStale: Bool = state.unreadBytes > state.limitBytes / Self.readingsPerLimit
            if isStale || (state.unreadBytes > 0 && size.bytes > state.roomBytes) {
                state.residentBytes = memory.residentBytes ?? 0
                state.unreadBytes = 0
            }
            guard size.bytes <= state.roomBytes else {
                state.demand.hasRefusedLoad = true
                return false
            }
            state.demand.hasAdmittedLoad = true
            state.loadingBytes += size.bytes
            return true
        }
    }

    func endLoad(of size: LoadSize) {
        guard size.bytes > Self.smallBytesMax else { return }
        state.withLock {
            $0.loadingBytes -= size.bytes
            $0.unreadBytes += size.bytes
        }
    }

    /// Reports that a refused load is still waiting.
    func keepWaiting() { state.withLock { $0.demand.hasRefusedLoad = true } }

    /// Starts an interval with a new reading, and returns the demand of the previous interval.
    func update(residentBytes: Int, limitBytes: Int) -> Demand {
        state.withLock { state in
            let pacedBytes: Int = residentBytes + (limitBytes / 100 * Self.pacedPercent - residentBytes) / 2
            state.limitBytes = limitBytes
            state.ceilingBytes = max(limitBytes / 100 * Self.freePercent, pacedBytes)
            // A full node pauses after each load, because the actor's turns and records also take memory.
            let mustPause: Bool = state.demand.hasAdmittedLoad && residentBytes >= state.ceilingBytes
            state.firstCeilingBytes =
                mustPause ? state.ceilingBytes : limitBytes / 100 * Self.firstLoadPercent
            state.residentBytes = residentBytes
            state.unreadBytes = 0
            let demand: Demand = state.demand
            state.demand = Demand()
            return demand
        }
    }
}

extension ActorError {
    /// Makes the work that needs an actor wait in `WaitingLoads`, or try again.
    static let awaitsMemory: ActorError = ActorError(
        .nodeOverloaded, "the node has no memory to load the actor at the moment; try again later")

    static let exceedsMemory: ActorError = ActorError(
        .nodeOverloaded,
        "the actor is too large for the memory of its node; try again when the node has more memory")
}
