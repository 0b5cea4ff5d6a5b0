import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusWorkflowCore

/// Passes queued messages to the operations that wait for them.
struct MessageOffers {
    typealias Node = WorkflowCore.Node

    struct State {
        /// Whether a message was queued since the waits were last served.
        fileprivate(set) var hasArrival: Bool = false
        /// Whether a job that runs the filters is already queued on the shard.
        fileprivate var isOfferScheduled: Bool = false
        /// Whether a search, an expiry or a read in a long queue continues in a later job.
        fileprivate(set) var isYielding: Bool = false
    }

    /// The number of conditions that a run evaluates before the shard serves its other actors.
    private static let evaluationsPerJob: Int = 2_048

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var waits: RunWaits { RunWaits(host, shared) }
    private var receivers: MessageReceivers { MessageReceivers(host, shared) }
    private var catchUp: CatchUp { CatchUp(host, shared) }
    private var queues: QueuePart { host.queues }

    /// Whether messages that have arrived are still being offered to the filters. Later events must wait, so
    /// that yielding the shard does not change which wait takes a message or times out.
    var isOffering: Bool {
        if shared.offers.isYielding { return true }
        return shared.offers.isOfferScheduled && !catchUp.isActive
    }

    /// Notes a queued message, which is offered when the run settles.
    func messageArrived() {
        if !shared.core.waits.queues.isEmpty { shared.offers.hasArrival = true }
    }

    /// Delivers queued messages to the waiting operations. During a catch-up, only messages available by
    /// `horizon` are delivered.
    func offer(availableAt horizon: Timestamp? = nil) {
        guard !shared.offers.isYielding else { return }
        if let horizon {
            serveWaits(horizon: horizon)
            return
        }
        shared.offers.hasArrival = false
        if catchUp.isActive {
            // A catch-up delivers messages in the order of their times. Only stop messages bypass it.
            if shared.waits.stopCount > 0 { scheduleOffer(by: host.executor.performNext) }
        } else if shared.waits.filterCount > 0 || host.isInTurn {
            // Run filters in a separate job. They are user code, and a trap must not fail the request.
            scheduleOffer(by: host.executor.performNext)
        } else {
            serveWaits(horizon: nil)
        }
    }

    /// Offers the messages in a later job of the shard, unless one is already queued.
    private func scheduleOffer(by post: (@escaping @Sendable () -> Void) -> Void) {
        guard !shared.offers.isOfferScheduled else { return }
        shared.offers.isOfferScheduled = true
        post {
            host.handleEvent {
                shared.offers.isOfferScheduled = false
                serveWaits(horizon: nil)
            }
        }
    }

    /// Lets the shard serve its other actors, and then serves the waits again. No wait ends meanwhile (W200).
    /// - Parameters:
    ///   - horizon: The time up to which messages are delivered if a catch-up is active.
    ///   - page: The messages that a reader must fetch first (D281).
    func continueLater(horizon: Timestamp?, after page: Footprint? = nil) {
        guard !shared.offers.isYielding else { return }
        shared.offers.isYielding = true
        let resume = {
            shared.offers.isYielding = false
            guard host.isAwake else { return }
            catchUp.restartTimeout()
            serveWaits(horizon: catchUp.isActive ? horizon : nil, hasAwaitedPage: page != nil)
            host.settleRun()
            if host.isAwake { host.armTimer() }
        }
        if let page, let loader = host.loader {
            loader.wait(for: page) { host.whenOutsideTurn(resume) }
        } else {
            host.scheduleNextRound(resume)
        }
    }

    /// Ends each wait that can take a message at `horizon`, or now if `horizon` is nil, oldest first.
    private func serveWaits(horizon: Timestamp?, hasAwaitedPage: Bool = false) {
        let servesOnlyStops = horizon == nil && catchUp.isActive
        let expiry = servesOnlyStops ? .finished : queues.expire(in: shared.core.waits.queues, host)
        guard expiry == .finished else {
            continueLater(horizon: horizon)
            return
        }
        let time = horizon ?? host.now
        var pass = MessageSelector.Pass()
        pass.hasAwaitedPage = hasAwaitedPage
        var previous: RunCore.Ticket = 0
        while let ticket = receivers.nextCandidate(after: previous, at: time, horizon: horizon) {
            previous = ticket
            if servesOnlyStops, waits.selector(of: ticket)?.awaitsStopMessage != true { continue }
            if !catchUp.isActive, pass.evaluationCount >= Self.evaluationsPerJob {
                scheduleOffer(by: host.executor.postToNextRound)
                return
            }
            serve(ticket, at: time, horizon: horizon, pass: &pass)
            if pass.isUnfinished {
                continueLater(horizon: horizon, after: pass.uncachedPage)
                return
            }
        }
    }

    private func serve(
        _ ticket: RunCore.Ticket, at time: Timestamp, horizon: Timestamp?, pass: inout MessageSelector.Pass
    ) {
        guard let wait = shared.core.waits[ticket], case .message(let names, let limit) = wait.goal else {
            return
        }
        queues.expireAll(in: names, host)
        let batch = shared.waits.batches[ticket]
        promoteDueMessages(of: batch, at: time)
        if isCollecting(batch, at: time) { return }
        let messages = take(
            from: names, upTo: limit, as: batch, matching: waits.selector(of: ticket), at: time,
            horizon: horizon,
            for: wait.node, pass: &pass)
        guard !messages.isEmpty else { return }
        waits.deliver(messages, to: ticket)
    }

    /// Whether the catch-up must order a receive among other events. If its recorded deadline passed during
    /// downtime, the catch-up also decides whether the timeout or a message came first.
    func mustAwaitCatchUp(hasExpiredEntry: Bool) -> Bool {
        catchUp.isActive && (hasExpiredEntry || !catchUp.isAheadOfOtherEvents)
    }

    /// Adds the delayed messages that are due at `time` to a wait's batch, if it has one.
    func promoteDueMessages(of batch: BatchWindow?, at time: Timestamp) {
        guard let batch else { return }
        queues.promoteDue(in: batch.queue, at: time.rawValue)
        queues.countDue(in: batch.queue, upTo: batch.size)
    }

    /// Whether a wait has a batch that is neither full nor due.
    func isCollecting(_ batch: BatchWindow?, at time: Timestamp) -> Bool {
        guard let batch else { return false }
        guard let due = batch.dueTime(in: queues.mailbox) else { return true }
        return due > time.rawValue
    }

    /// Dequeues up to `limit` messages, or the first message that matches `selector`. During a catch-up, the
    /// selector ignores messages that arrived after `horizon`.
    func take(
        from names: [String], upTo limit: Int, as batch: BatchWindow?, matching selector: MessageSelector?,
        at time: Timestamp,
        horizon: Timestamp? = nil, for node: Node, pass: inout MessageSelector.Pass
    ) -> [TakenMessage] {
        guard let selector else {
            let count = batch?.count(upTo: limit, in: queues.mailbox) ?? limit
            if !pass.hasAwaitedPage,
                let page = queues.uncachedPage(of: names, taking: count, at: time.rawValue, host)
            {
                pass.stop(until: page)
                return []
            }
            return queues.take(from: names, upTo: count, at: time.rawValue).map(TakenMessage.init)
        }
        let message = selector.select(at: time, recorder: recorder, pass: &pass)
        // Check that the scope is still open, because it can be closed while the user's filter runs.
        guard let message, recorder.isOpen(node) else { return [] }
        if let horizon, message.enqueuedAt > horizon.rawValue { return [] }
        queues.remove(message)
        return [TakenMessage(message)]
    }

    /// Returns the oldest wait on a queue if it accepts any single message. Returns nil if there is no wait,
    /// or if the oldest has a filter or collects a batch.
    func firstWait(on queue: String) -> RunCore.Ticket? {
        guard !shared.offers.isYielding, let ticket = shared.core.waits.receiver(on: queue) else {
            return nil
        }
        let acceptsAnyMessage =
            waits.selector(of: ticket) == nil && shared.waits.batches[ticket] == nil
        return acceptsAnyMessage ? ticket : nil
    }

    /// Passes a new message to the oldest wait without queuing it, and calls `then` after the commit. The
    /// run's next turns share that commit.
    func deliverDirectly(_ message: QueuedMessage, then: @escaping () -> Void) {
        waits.setRunsAhead(true)
        if let ticket = firstWait(on: message.queue) {
            waits.deliver([TakenMessage(message)], to: ticket)
        }
        host.whenCommitted {
            waits.setRunsAhead(false)
            then()
        }
    }

    /// Returns the earliest time at which a delayed message or a batch becomes available in the named queues.
    func nextVisibility(for names: [String]) -> UInt64? {
        var next = queues.mailbox.nextVisibleTime(in: names)
        for batch in shared.waits.batches.values where names.contains(batch.queue) {
            if let due = batch.dueTime(in: queues.mailbox) { next = min(due, next ?? .max) }
        }
        return next
    }
}

extension TakenMessage {
    init(_ message: QueuedMessage) {
        self.init(
            number: message.number, queue: message.queue, body: message.body, requester: message.requester,
            priority: message.priority, delivery: message.deliveryCount, keyHash: message.keyHash,
            sender: message.sender, origin: message.originalNumber)
    }
}
