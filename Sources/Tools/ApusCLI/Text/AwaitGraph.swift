import ApusBase
import ApusProtocol

/// The wait-for graph of runs, used to detect deadlocks.
struct AwaitGraph {
    /// The maximum number of runs that an explanation lists.
    private static let shownMax = 8

    private var awaited: [ActorAddress: [ActorAddress]] = [:]

    mutating func add(_ actor: ActorAddress, _ run: RunDocument?) {
        // A run that also executes a step or sleeps can still continue without the awaited run.
        let others = run?.status == .waiting ? run?.awaits ?? [] : []
        awaited[actor] = others.compactMap { ActorAddress(path: $0) }
    }

    /// The runs that another run awaits, but that have not been added to the graph yet.
    var unknown: Set<ActorAddress> { Set(awaited.values.joined()).filter { awaited[$0] == nil } }

    /// The runs that are part of a cycle, or that wait for a run in a cycle.
    ///
    /// These remain after repeatedly removing every run that waits for no remaining run.
    var deadlocked: Set<ActorAddress> {
        var waiters: [ActorAddress: [ActorAddress]] = [:]
        for (actor, others) in awaited { for other in others { waiters[other, default: []].append(actor) } }
        var open = awaited.mapValues(\.count).filter { $0.value > 0 }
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
        var (path, isClosed) = ([actor], false)
        while !isClosed, path.count < Self.shownMax,
            let next = awaited[path[path.count - 1]]?.first(where: deadlocked.contains)
        {
            isClosed = path.contains(next)
            path.append(next)
        }
        let names = path.map(\.description) + (isClosed ? [] : ["..."])
        return "Runs await each other: " + names.joined(separator: " -> ")
    }
}
