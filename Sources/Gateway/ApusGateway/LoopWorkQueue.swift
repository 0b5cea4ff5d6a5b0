import ApusBase
import ApusProtocol
import NIOCore
import Synchronization

/// A result that another thread sends to a connection.
enum Delivery: Sendable {
    case reply(id: UInt64, Result<ActorReply, ActorError>)
    /// A part of the streamed reply to a request.
    case part(id: UInt64, ReplyPart)
    /// An event for subscription `id`. `pauses` is the subscription's `pauseCount` at the time of
    /// subscribing. The receiver drops the event if the subscription has been paused since.
    case event(id: UInt64, pauses: Int, EventDelivery)
    /// A change event whose state has been decoded. `ticket` is from `SubscriptionTable.beginDecoding`.
    indirect case decoded(id: UInt64, ticket: UInt64, EventDelivery)
    indirect case review(AccessReview.Input)
    case verdict(KindDecision, then: NIOLoopBound<(KindDecision) -> Void>)
    case result(Result<ActorReply, ActorError>, then: NIOLoopBound<(Result<ActorReply, ActorError>) -> Void>)
    case document(Result<Payload, ActorError>)
    indirect case response(GatewayResponse)
    case map(id: UInt64, Result<Payload, ActorError>)
}

/// A connection handler that receives deliveries on its event loop.
protocol DeliveryReceiver: AnyObject {
    var inbox: LoopWorkQueue { get }
    func receive(_ delivery: Delivery)
    /// Called after the receiver's last delivery of a batch, so that it can flush its output once.
    func batchEnded()
    /// The number of deliveries that remain for this receiver in the current batch. Maintained by
    /// `LoopWorkQueue`.
    var pendingDeliveries: Int { get set }
}

extension DeliveryReceiver {
    var port: DeliveryPort { DeliveryPort(inbox: inbox, receiver: NIOLoopBound(self, eventLoop: inbox.loop)) }

    /// Returns a closure that any thread can call to run `then` on the event loop with an authorization
    /// decision. Call this method on the event loop.
    func authCallback(_ then: @escaping (KindDecision) -> Void) -> @Sendable (KindDecision) -> Void {
        { [port, then = NIOLoopBound(then, eventLoop: inbox.loop)] in port.post(.verdict($0, then: then)) }
    }

    /// Returns a closure that any thread can call to run `then` on the event loop with an actor's reply. Used
    /// for intermediate requests, such as the parts of an upload.
    func replyCallback(
        _ then: @escaping (Result<ActorReply, ActorError>) -> Void
    ) -> @Sendable (Result<ActorReply, ActorError>) -> Void {
        { [port, then = NIOLoopBound(then, eventLoop: inbox.loop)] in port.post(.result($0, then: then)) }
    }
}

/// Sends deliveries to one connection from any thread.
struct DeliveryPort: Sendable {
    fileprivate let inbox: LoopWorkQueue
    fileprivate let receiver: NIOLoopBound<any DeliveryReceiver>

    var loop: any EventLoop { inbox.loop }

    func post(_ delivery: Delivery) { inbox.post(delivery, to: receiver) }

    /// Returns a channel that delivers the parts of the streamed reply to request `id`.
    func replyChannel(id: UInt64, _ start: StreamStart) -> ReplyChannel {
        ReplyChannel(start) { post(.part(id: id, $0)) }
    }

    func subscribe(
        _ asked: SubscriptionTable.SubscriptionRequest, at service: any ActorService
    ) throws(ActorError) -> RequestToken {
        guard asked.event != AccessNotice.event else {
            throw .eventUnknown(
                asked.event, kind: asked.actor.kind, known: try service.events(of: asked.actor.kind))
        }
        return try service.subscribe(to: asked.event, of: asked.actor, after: asked.lastPosition) {
            post(.event(id: asked.id, pauses: asked.pauseCount, $0))
        }
    }
}

/// Passes deliveries from any thread to the connections of one event loop.
///
/// Waking a thread costs about 10 us, so only the first delivery of a batch wakes the loop. All deliveries
/// that arrive before the loop runs join that batch.
final class LoopWorkQueue: Sendable {
    private struct Entry: Sendable {
        var receiver: NIOLoopBound<any DeliveryReceiver>
        var delivery: Delivery
    }

    let loop: any EventLoop
    let tokenWatch: TokenWatch
    private struct State {
        var entries: [Entry] = []
        var isClosed = false
    }

    private let state = Mutex(State())

    init(loop: any EventLoop) { (self.loop, tokenWatch) = (loop, TokenWatch(loop: loop)) }

    fileprivate func post(_ delivery: Delivery, to receiver: NIOLoopBound<any DeliveryReceiver>) {
        let isFirst = state.withLock { state in
            guard !state.isClosed else { return false }
            state.entries.append(Entry(receiver: receiver, delivery: delivery))
            return state.entries.count == 1
        }
        if isFirst { loop.execute { self.drain() } }
    }

    /// Drops all further deliveries. Called after the connections have closed, before the loop shuts down.
    func close() async {
        state.withLock { $0.isClosed = true }
        // Wait for any `drain()` call that is already scheduled to finish.
        try? await loop.submit {}.get()
    }

    private func drain() {
        let entries = state.withLock { state in
            // Reserve the same capacity, because the next batch is likely to have a similar size.
            var next: [Entry] = []
            next.reserveCapacity(min(state.entries.count, 1024))
            swap(&next, &state.entries)
            return next
        }
        let receivers = entries.indices.map { entries[$0].receiver.value }
        for receiver in receivers { receiver.pendingDeliveries += 1 }
        for index in entries.indices {
            let receiver = receivers[index]
            receiver.receive(entries[index].delivery)
            receiver.pendingDeliveries -= 1
            // Flush each connection right after its last delivery, while its data is still in the CPU cache.
            if receiver.pendingDeliveries == 0 { receiver.batchEnded() }
        }
    }
}
