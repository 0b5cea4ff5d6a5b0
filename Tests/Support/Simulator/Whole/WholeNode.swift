import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusReplicationCore
import ApusRuntime
import ApusStorage

/// The real host of a simulated process, with the state that a real node keeps on its other threads.
final class WholeNode {
    let host: ActorHost
    let store: SimulatedStore
    let carrier: SimulatedCarrier
    let port: MockServicePort
    let traps: TrapPort
    /// The actor's number of committed trap records (strikes) when a fatal trap occurred. A higher count at
    /// process exit means that the fatal trap was committed too.
    var strikesBefore = 0
    let replies = ReplyBox()
    /// Whether an immediate round is scheduled.
    var isRoundScheduled = false
    var wakeAt = UInt64.max
    /// The host's next deadline, updated after each round.
    var dueAt: UInt64?
    var isApplyScheduled = false
    /// The events to deliver to the host after the round.
    var events: [PartitionEvent] = []
    /// The callbacks of reads that are waiting for the replica to confirm its ownership, keyed by read ID.
    var reads: [UInt64: @Sendable (Bool) -> Void] = [:]
    /// The latest epoch in which the host owned each partition.
    var epochs: [PartitionID: Epoch] = [:]
    /// The routing state machines that `ClusterService` and `PeerExchange` own in a real node.
    var router: CallRouter<GatewayCall>
    var peers: PeerCallTable<CallAttempt>
    /// Each partition's owner in the last map.
    var owners: [PartitionID: NodeID] = [:]

    init(
        host: ActorHost, store: SimulatedStore, carrier: SimulatedCarrier, port: MockServicePort,
        traps: TrapPort
    ) {
        self.host = host
        self.store = store
        self.carrier = carrier
        self.port = port
        self.traps = traps
        router = CallRouter(me: Simulation.node(port.machine))
        peers = PeerCallTable(seed: UInt64(port.process))
    }

    var hasWork: Bool {
        store.hasPendingWork || !carrier.outgoing.isEmpty || port.hasPendingEvents
            || !replies.bufferedResponses.isEmpty
            || (0..<host.shardCount).contains { host.hasWork($0) }
    }
}

/// Buffers a host's responses until the simulation collects them.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class ReplyBox: @unchecked Sendable {
    enum Response {
        /// The response to a request from this node's router.
        case own(CallAttempt, ActorRequest, Result<ActorReply, ActorError>)
        /// The response to a forwarded request. The `UInt64` is the request's ID, and `for` is the machine
        /// that forwarded it.
        case served(UInt64, for: Int, ActorRequest, Result<ActorReply, ActorError>)
        /// The response to a message batch. The `UInt64` is the batch's ID, and `to` is the machine that sent
        /// the batch.
        case mail(UInt64, BatchResult, to: Int)
        /// The host is ready to hand over the partition.
        case handedOver(PartitionID, Epoch)
    }

    private(set) var bufferedResponses: [Response] = []
    func add(_ answer: Response) { bufferedResponses.append(answer) }

    func take() -> [Response] {
        defer { bufferedResponses = [] }
        return bufferedResponses
    }
}

/// A pending client request, as tracked by the node that received it.
struct GatewayCall: Sendable {
    var end: ClientEnd
    var id: UInt64
    /// The arrival time, used to measure latency. Nil if the request waits for a workflow, which can take
    /// arbitrarily long.
    var receivedAt: UInt64?
}
