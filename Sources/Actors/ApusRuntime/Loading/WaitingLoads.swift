import ApusBase
import ApusExecutor
import DequeModule

/// The actors of a partition whose loads `LoadBudget` has refused. Their requests wait in their slots.
///
/// An actor that is listed here is not loaded by any other work, so later messages cannot overtake.
final class WaitingLoads {
    private struct Load {
        let address: ActorAddress
        let size: LoadSize
        /// Whether the actor must wake even without a request.
        var isDue: Bool = false
        var callbacks: [() -> Void] = []
    }

    /// The number of loads that one call of `resume` examines.
    private static let candidatesMax: Int = 256

    private unowned let partition: OwnedPartition
    private var loads: [ActorID: Load] = [:]
    private var order: Deque<ActorID> = []

    init(_ partition: OwnedPartition) { self.partition = partition }

    var isEmpty: Bool { loads.isEmpty }

    func contains(_ id: ActorID) -> Bool { !loads.isEmpty && loads[id] != nil }

    func add(_ id: ActorID, at address: ActorAddress, size: LoadSize) {
        assert(!contains(id), "an actor is not measured while it waits")
        loads[id] = Load(address: address, size: size)
        order.append(id)
    }

    /// Wakes a waiting actor when its wait ends.
    func markDue(_ id: ActorID) { loads[id]?.isDue = true }

    /// Calls `callback` when the wait of an actor ends.
    func afterWait(of id: ActorID, _ callback: @escaping () -> Void) { loads[id]?.callbacks.append(callback) }

    /// Ends the waits of the loads that fit into `roomBytes`, and subtracts their sizes.
    func resume(within roomBytes: inout Int) {
        var skipped: [ActorID] = []
        for _ in 0..<min(order.count, Self.candidatesMax) {
            let id: ActorID = order.removeFirst()
            guard let load = loads[id], load.size.bytes <= roomBytes else {
                skipped.append(id)
                continue
            }
            roomBytes -= load.size.bytes
            endWait(of: id)
        }
        order.append(contentsOf: skipped)
    }

    /// Ends all waits, because the epoch has ended or the node is stopping.
    func end() {
        for id in exchange(&order, with: []) { endWait(of: id) }
    }

    private func endWait(of id: ActorID) {
        guard let load = loads.removeValue(forKey: id) else { return }
        if let slot = partition.actors.slot(at: load.address) { partition.dispatcher.unblock(slot) }
        for callback in load.callbacks { callback() }
        guard load.isDue else { return }
        // Use a separate job, because waking runs user code, which may trap. A partition that resumes
        // serving schedules its timers again.
        partition.shard.post { [partition] in
            if partition.isServing { partition.loader.wake(id) }
        }
    }
}
