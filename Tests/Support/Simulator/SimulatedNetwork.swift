import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusReplicationCore
import ApusTransport

/// A message on the simulated network.
enum Packet {
    case raft(Raft.Message)
    case request(ControlRequest)
    case reply(ControlReply)
    case handovers([UInt8])
    case gossip([UInt8])
    case replication([UInt8], from: NodeIncarnation)
    case release([UInt8], isResponse: Bool, from: NodeIncarnation)
    case snapshot(PartitionID, PartitionSnapshot, Epoch, from: NodeIncarnation)
    case call(SimulatedCall)
    case answer(SimulatedReply)
    /// A batch of actor messages or its response, encoded as by `MeshCarrier`.
    case mail(id: UInt64, [UInt8], isAnswer: Bool)
    /// A frame from a client to a node in a whole-node simulation. `serverFrame` is the opposite direction.
    case clientFrame(ClientLinkID, ClientFrame)
    case serverFrame(ClientLinkID, ServerFrame)
    /// A request forwarded between nodes, its cancellation, and its response.
    case ask(id: UInt64, ActorRequest)
    case abandon(id: UInt64)
    case forwardReply(id: UInt64, Result<ActorReply, ActorError>)
}

/// TCP-like connections: packets arrive in order unless the connection breaks, which loses those in flight.
/// Control and data use separate connections, so one can overtake the other.
struct SimulatedNetwork {
    struct DirectedLink: Hashable {
        var from: Int
        var to: Int
        var isControl: Bool
    }

    struct State {
        /// The connection's generation. Packets from older generations are dropped.
        var generation: UInt64 = 1
        var lastArrival: UInt64 = 0
    }

    private var states: [DirectedLink: State] = [:]
    /// The `[from, to]` pairs whose packets are dropped.
    private(set) var cuts: Set<[Int]> = []

    func isCut(_ from: Int, _ to: Int) -> Bool { cuts.contains([from, to]) }

    mutating func cut(_ from: Int, _ to: Int) { cuts.insert([from, to]) }

    mutating func heal() { cuts.removeAll() }

    /// Returns a packet's arrival time and connection generation, or nil if the link is cut.
    mutating func send(
        _ line: DirectedLink, at time: UInt64, latency: UInt64
    ) -> (arrival: UInt64, connection: UInt64)? {
        guard !isCut(line.from, line.to) else { return nil }
        var state = states[line] ?? State()
        state.lastArrival = max(state.lastArrival, time + latency)
        states[line] = state
        return (state.lastArrival, state.generation)
    }

    func isCurrent(_ line: DirectedLink, _ connection: UInt64) -> Bool {
        states[line]?.generation == connection
    }

    /// Resets the connections between two machines, dropping all packets in flight.
    mutating func reset(_ a: Int, _ b: Int) {
        for (from, to) in [(a, b), (b, a)] {
            for isControl in [true, false] {
                let line = DirectedLink(from: from, to: to, isControl: isControl)
                states[line, default: State()].generation += 1
            }
        }
    }
}
