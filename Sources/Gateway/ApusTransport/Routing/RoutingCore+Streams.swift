import ApusBase
import ApusProtocol

/// Whether a node is delivering the values of a stream or a subscription.
package enum StreamFlow: Hashable, Sendable {
    package typealias Observer = @Sendable (StreamFlow) -> Void

    case opened
    /// The client will resume the request. An outage has no error.
    case interrupted(ActorError?)
}

/// Streamed replies. A pending request's frame is kept up to date with the unused credit and the last value's
/// position, so resending the frame resumes the stream.
extension RoutingCore {
    /// Registers a request with a streamed reply, and sends it if a node is available.
    /// - Parameters:
    ///   - credit: The number of values that the node may send before the next `grant`.
    ///   - position: The position after which the stream starts.
    /// - Returns: The request's ID.
    package mutating func beginStream(
        _ target: ActorAddress, _ operation: RequestFrame.Operation, credit: UInt64, after position: String?,
        deadline: Duration?, trace: TraceContext? = nil, now: Duration, _ effects: inout [Effect],
        receive: @escaping RequestLedger.ValueHandler, reply: @escaping RequestLedger.Reply
    ) -> UInt64 {
        let id = ledger.begin(target, operation, deadline: deadline, reply: reply)
        ledger.pending[id]?.onValue = receive
        ledger.pending[id]?.frame.credit = credit
        ledger.pending[id]?.frame.after = position
        ledger.pending[id]?.frame.trace = trace
        dispatch(id, now, &effects)
        return id
    }

    /// Registers a subscription, and sends it if a node is available. Call `abandon` to unsubscribe.
    package mutating func subscribe(
        to event: String, of target: ActorAddress, after position: String?, now: Duration,
        _ effects: inout [Effect], receive: @escaping RequestLedger.ValueHandler,
        reply: @escaping RequestLedger.Reply
    ) -> UInt64 {
        let id = ledger.begin(target, .get, deadline: nil, event: event, reply: reply)
        ledger.pending[id]?.onValue = receive
        ledger.pending[id]?.frame.after = position
        dispatch(id, now, &effects)
        return id
    }

    /// Reports to `observer` whenever a stream or a subscription opens or is interrupted.
    package mutating func observe(_ id: UInt64, with observer: StreamFlow.Observer?) {
        ledger.pending[id]?.observer = observer
    }

    /// Allows the node to send `credit` more values on stream `id`.
    package mutating func grant(_ credit: UInt64, to id: UInt64, _ effects: inout [Effect]) {
        guard let request = ledger.pending[id], let unused = request.frame.credit else { return }
        ledger.pending[id]?.frame.credit = unused + credit
        if let link = request.link { effects.append(.send(link, .credit(id: id, credit))) }
    }

    mutating func receive(
        _ part: ReplyPart, of id: UInt64, from link: ClientLinkID, _ effects: inout [Effect]
    ) {
        guard var request = ledger.pending[id], request.link == link, let receive = request.onValue else {
            return
        }
        if case .opened = part { request.report(.opened, &effects) }
        request.progress.advance(by: part)
        request.deadline = nil
        request.redirectCount = 0
        request.retryCount = 0
        if case .value(let value, let position) = part {
            request.frame.credit = request.frame.credit.map { $0 - min($0, 1) }
            request.frame.after = position
            request.connectionLosses = 0
            effects.append(.value(receive, value, position: position))
        } else if case .event(let payload, let position, _) = part {
            request.frame.after = position ?? request.frame.after
            effects.append(.value(receive, payload, position: position))
        }
        ledger.pending[id] = request
        // Release the sequence number after the first value. A resumed stream is not deduplicated, and a long
        // stream would block the acknowledgement of later requests.
        if request.progress != .opened { ledger.releaseSequence(of: id) }
    }
}
