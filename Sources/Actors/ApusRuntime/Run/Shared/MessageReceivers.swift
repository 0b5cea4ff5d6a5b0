import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Finds the waits that may be able to take a queued message, without examining the others.
struct MessageReceivers {
    /// Records that the oldest waits of a queue have rejected all its available messages.
    fileprivate struct Rejection {
        /// The queue's `arrivalCount`. Another arrival outdates the record.
        let arrivalCount: UInt64
        let lastTicket: RunCore.Ticket
    }

    struct State {
        fileprivate var rejections: [String: Rejection] = [:]
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var waits: RunWaits { RunWaits(host, shared) }
    private var mailbox: MailboxCore { host.queues.mailbox }

    /// Returns the oldest wait after `previous` whose queue may have a message for it at `time`.
    /// - Parameter horizon: During a catch-up, the time after which arrivals are ignored.
    func nextCandidate(
        after previous: RunCore.Ticket, at time: Timestamp, horizon: Timestamp?
    ) -> RunCore.Ticket? {
        var next: RunCore.Ticket?
        for queue in shared.core.waits.queues {
            var start = previous
            if !mailbox.hasDueMessage(in: queue, at: time.rawValue) {
                guard let first = mailbox.firstReady(in: queue) else { continue }
                if let horizon, first.enqueuedAt > horizon.rawValue { continue }
                start = max(previous, previous == 0 ? skipRejections(in: queue) : lastRejection(in: queue))
            }
            guard let ticket = shared.core.waits.receiver(on: queue, after: start) else { continue }
            next = min(ticket, next ?? ticket)
        }
        return next
    }

    /// Whether any wait may be able to take an available message.
    var hasArrival: Bool {
        shared.core.waits.queues.contains { firstArrival(in: $0, acceptsAny: true) != nil }
    }

    /// The arrival time of the oldest ready message that any wait can take. Batches are excluded, because
    /// `MessageOffers.nextVisibility` reports when they are due.
    var firstArrival: UInt64? {
        shared.core.waits.queues.compactMap { firstArrival(in: $0, acceptsAny: false) }.min()
    }

    private func firstArrival(in queue: String, acceptsAny: Bool) -> UInt64? {
        guard let head = mailbox.firstReady(in: queue)?.enqueuedAt else { return nil }
        var earliest: UInt64?
        var previous = skipRejections(in: queue)
        while let ticket = shared.core.waits.receiver(on: queue, after: previous) {
            previous = ticket
            guard shared.waits.batches[ticket] == nil else { continue }
            guard let selector = waits.selector(of: ticket) else { return head }
            guard let arrival = selector.firstArrival(in: mailbox) else { continue }
            // A catch-up offers a queue's messages no earlier than the arrival of the first one.
            if acceptsAny || arrival <= head { return head }
            earliest = min(arrival, earliest ?? arrival)
        }
        return earliest
    }

    private func lastRejection(in queue: String) -> RunCore.Ticket {
        guard let known = shared.receivers.rejections[queue],
            known.arrivalCount == mailbox.arrivalCount(in: queue)
        else { return 0 }
        return known.lastTicket
    }

    /// Returns the ticket up to which all waits have rejected every available message of a queue.
    private func skipRejections(in queue: String) -> RunCore.Ticket {
        guard shared.waits.filterCount > 0 else { return 0 }
        var last = lastRejection(in: queue)
        while let ticket = shared.core.waits.receiver(on: queue, after: last),
            let selector = waits.selector(of: ticket), selector.firstArrival(in: mailbox) == nil
        {
            last = ticket
        }
        let rejection = Rejection(arrivalCount: mailbox.arrivalCount(in: queue), lastTicket: last)
        shared.receivers.rejections[queue] = rejection
        return last
    }
}
