import ApusBase
import ApusClusterCore
import ApusTransport
import HeapModule

/// The pending events, ordered by virtual time and then by insertion order.
struct EventQueue {
    /// A scheduled event. The enum is indirect because the heap copies its entries often and a packet is
    /// large.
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

    private struct Entry: Comparable {
        var time: UInt64
        var order: UInt64
        var event: Event
        static func < (a: Self, b: Self) -> Bool { (a.time, a.order) < (b.time, b.order) }
        static func == (a: Self, b: Self) -> Bool { a.order == b.order }
    }

    private var heap = Heap<Entry>()
    private var nextOrder: UInt64 = 0

    mutating func schedule(_ event: Event, at time: UInt64) {
        heap.insert(Entry(time: time, order: nextOrder, event: event))
        nextOrder += 1
    }

    mutating func next() -> (time: UInt64, event: Event)? {
        heap.popMin().map { ($0.time, $0.event) }
    }
}
