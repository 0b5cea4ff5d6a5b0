import ApusBase
import ApusProtocol

/// The wait-for graph of runs, used to detect deadlocks.
struct AwaitGraph {
    /// The maximum number of runs that an explanation lists.
    private static let listedRunsMax = 8

    private var awaitedRuns: [ActorAddress: [ActorAddress]] = [:]

    mutating func add(_ actor: ActorAddress, _ run: RunDocument?) {
        // Count only runs in the `waiting` status. A run with a running or sleeping branch can still
        // progress.
        let others = run?.status == .waiting ? run?.awaits ?? [] : []
        awaitedRuns[actor] = others.compactMap { ActorAddress(path: $0) }
    }

    /// The runs that another run awaits, but that have not been added to the graph yet.
    var unvisitedRuns: Set<ActorAddress> {
        Set(awaitedRuns.values.joined()).filter { awaitedRuns[$0] == nil }
    }

    /// The runs that are part of a cycle, or that wait for a run in a cycle.
    ///
    /// As in a topological sort, runs that wait for nothing are removed repeatedly. The runs that remain are
    /// deadlocked.
    var deadlockedRuns: Set<ActorAddress> {
        var waiters: [ActorAddress: [ActorAddress]] = [:]
        for (actor, others) in awaitedRuns {
            for other in others { waiters[other, default: []].append(actor) }
        }
        var open = awaitedRuns.mapValues(\.count).filter { $0.value > 0 }
        var free = waiters.keys.filter { open[$0] == nil }
        while let actor = free.popLast() {
            for waiter in waiters[actor] ?? [] {
                open[waiter]? -= 1
                guard open[waiter] == 0 else { continue }
                open[waiter] = nil
                free.append(waiter)
            }
        }
        return Set(open.keys)
    }

    /// Describes the path from a run to its cycle. Returns `nil` if the run is not deadlocked.
    func explanation(of actor: ActorAddress, among deadlocked: Set<ActorAddress>) -> String? {
        guard deadlocked.contains(actor) else { return nil }
        var path = [actor]
        var isClosed = false
        while !isClosed, path.count < Self.listedRunsMax,
            let next = awaitedRuns[path[path.count - 1]]?.first(where: deadlocked.contains)
        {
            isClosed = path.contains(next)
            path.append(next)
        }
        let names = path.map(\.description) + (isClosed ? [] : ["..."])
        return "Runs await each other: " + names.joined(separator: " -> ")
    }
}
