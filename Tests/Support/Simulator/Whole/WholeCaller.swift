import ApusBase
import ApusProtocol
import ApusTransport

/// A client that calls one actor at a time through a real `RoutingCore`.
struct WholeCaller {
    enum Kind {
        case bump, look, transfer
        case order
        /// `scratch` increments the client's own `Scratch` actor, and `scrap` destroys it.
        case scratch, scrap
        case job(Int)
        /// Requests to the `Poison` actor. `sip` increments its counter, and `gulp` and `dose` make it trap.
        case sip, gulp, dose
    }

    struct Call {
        var kind: Kind
        var target: ActorAddress
        var calledAt: UInt64
        /// The call's deadline, or nil to wait indefinitely.
        var deadline: UInt64?
        /// The highest counter value that any client had received when this call began. A lower result would
        /// be stale.
        var lowerBound: UInt64
        /// The number of consecutive redirects.
        var hops = 0
        var redirectedAt: UInt64?
    }

    let index: Int
    var router: RoutingCore
    let results = ResultBuffer()
    /// The machine at the other end of each connection.
    var links: [ClientLinkID: Int] = [:]
    /// The time of the router's next tick.
    var tickAt: UInt64?
    var call: Call?
    /// The sequence number of the latest call.
    var lastSequence: UInt64 = 0
    var increments: [ActorAddress: Int] = [:]
    var sent: [ActorAddress: Int] = [:]
    var orderCount = 0
    var poisonIncrements = 0
    var jobs: [Int] = []
    /// The expected count of the client's own actor, or nil if the actor does not exist.
    var scratchCount: UInt64?

    var scratchAddress: ActorAddress { WholeRun.address("scratch", index) }
}

/// Buffers a client's responses until the simulation collects them.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class ResultBuffer: @unchecked Sendable {
    private var results: [Result<ActorReply, ClientError>] = []
    func add(_ answer: Result<ActorReply, ClientError>) { results.append(answer) }

    func take() -> [Result<ActorReply, ClientError>] {
        defer { results = [] }
        return results
    }
}
