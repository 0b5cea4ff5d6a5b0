import ApusBase
import ApusClusterCore
import ApusTransport

/// The pending events, ordered by virtual time and then by insertion order.
struct EventQueue {
    /// A scheduled event. The enum is indirect because the queue moves its entries and a packet is large.
    indirect enum Event {
        case tick(machine: Int, process: Int)
        case arrive(Packet, line: SimulatedNetwork.DirectedLink, connection: UInt64)
        case raftSynced(machine: Int, process: Int, count: Int)
        case journalSynced(machine: Int, process: Int, count: Int)
        case identitySynced(machine: Int, process: Int, NodeIncarnation)
        case start(machine: Int)
        case fault(FaultKind, number: Int)
        case scripted(ScriptedEvent.Kind)
        /// A connection attempt by machine `asker` is refused, because the peer's process is not running.
        case refused(asker: Int, ControlPeer)
        case heal
        case `operator`
        case snapshotEnded(machine: Int, process: Int, PartitionID, ReplicaID)
        case installed(machine: Int, process: Int, Installation)
        case clientTurn(Int)
        case clientTimeout(Int, attempt: UInt64)
        /// Client events in a whole-node simulation: a connection attempt reaches a machine, a connection
        /// opens or closes, or the client's timer fires.
        case clientConnects(Int, ClientLinkID, machine: Int)
        case clientLinked(Int, ClientLinkID, isOpen: Bool)
        case clientTick(Int)
        /// Runs one round of a host's shards and replica loop.
        case hostRound(machine: Int, process: Int)
        case apply(machine: Int, process: Int)
        /// The process exits because of a trap in actor code.
        case exitAfterTrap(machine: Int, process: Int)
        /// A call to the mock service completes, or its response is lost.
        case world(call: Int)
        /// The workers handle their responses, and send their next requests.
        case workers

        /// The machine whose process handles the event, or nil for other events, such as those of the
        /// operator, faults and clients.
        var machine: Int? {
            switch self {
            case .tick(let machine, _), .raftSynced(let machine, _, _), .journalSynced(let machine, _, _),
                .identitySynced(let machine, _, _), .snapshotEnded(let machine, _, _, _),
                .hostRound(let machine, _), .apply(let machine, _), .exitAfterTrap(let machine, _),
                .installed(let machine, _, _):
                machine
            case .arrive(_, let line, _): line.to
            default: nil
            }
        }
    }

    /// Sorted so that the next event is last. In a debug build, this is faster than a generic heap.
    private var entries: [(time: UInt64, event: Event)] = []

    mutating func schedule(_ event: Event, at time: UInt64) {
        var low = 0
        var high = entries.count
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].time > time { low = middle + 1 } else { high = middle }
        }
        entries.insert((time, event), at: low)
    }

    mutating func next() -> (time: UInt64, event: Event)? { entries.popLast() }
}
