import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Takes messages from the actor's queues for the run, or waits for them.
struct RunMessages {
    typealias Node = WorkflowCore.Node
    typealias NextCall = OpenOperation<(node: Node, taken: [TakenMessage])>

    let recorder: RunRecorder
    let waits: RunWaits
    let offers: MessageOffers
    let taken: TakenMessages
    let stopGate: StopGate

    private var host: any RunHost { recorder.host }
    private var queues: QueuePart { host.queues }

    /// Returns the recorded messages of a `next` operation, or receives new ones. Stalls the run if the
    /// history records a timeout that the code no longer has.
    func next(_ request: MessageWaitRequest, resuming call: NextCall) throws {
        recorder.review?.wait(request)
        // Ask before the visit, which removes the wait from the stored position.
        let beganWithoutTimeout =
            request.timeout != nil && waits.wasWaiting(at: request.name, in: request.scope)
        let (node, recorded) = try recorder.visit(request.name, kind: .next, in: request.scope)
        var deadline = request.timeout.map { (host.now + $0).rawValue }
        switch recorded {
        case .next(_, var taken?):
            let hasTimedOut = taken.isEmpty
            if hasTimedOut, request.timeout == nil { throw recorder.stallForMissingTimeout(at: node) }
            // A deploy may have renamed the queue since the messages were recorded.
            for index in taken.indices {
                taken[index].queue = host.kind.storedNames.queue(taken[index].queue)
            }
            recorder.traces.didTake(taken, in: request.scope)
            call.resume(.success((node, taken)))
            return
        case .next(let recordedDeadline, nil):
            // Use the recorded deadline, unless a deployment has removed the timeout.
            if deadline != nil { deadline = recordedDeadline }
        default:
            // A wait that began without a timeout does not get one from a deploy (W107).
            if beganWithoutTimeout { deadline = nil }
        }
        try receive(request, at: node, recorded: recorded, until: deadline, resuming: call)
    }

    /// Takes available messages, times out, or waits for either event.
    private func receive(
        _ request: MessageWaitRequest, at node: Node, recorded: HistoryOperation?, until deadline: UInt64?,
        resuming call: NextCall
    ) throws {
        // A wait with a filter or a batch window has exactly one queue.
        let selector = request.filter.map { MessageSelector($0, in: request.queues[0]) }
        let batch = request.batchWindow.map {
            BatchWindow(
                $0, size: request.limit, isolatesRetries: request.isolatesRetries, in: request.queues[0],
                of: host)
        }
        // The fork that this wait stops, if it belongs to `Workflow.run(_:until:)`.
        let forkToStop = selector?.awaitsStopMessage == true ? stopGate.fork(stoppedBy: request.scope) : nil
        let didTake = { (messages: [TakenMessage]) in
            if let forkToStop { stopGate.block(forkToStop) }
            recorder.traces.didTake(messages, in: request.scope)
            taken.record(messages, at: node, deadline: deadline)
            waits.afterRecord { call.resume(.success((node, messages))) }
        }
        // The history and the caller both represent a timeout as an empty batch.
        let timeOut = {
            let entry = recorder.addEntry(.next(deadline: deadline, taken: []), at: node)
            host.record([entry]) { call.resume(.success((node, []))) }
        }
        if forkToStop != nil { queues.expireAll(in: request.queues, host) }
        let expiry = queues.expire(in: request.queues, host)
        let isOverdue = deadline.map { $0 <= host.now.rawValue } ?? false
        let mustWait =
            offers.isOffering || offers.mustAwaitCatchUp(hasExpiredEntry: recorded != nil && isOverdue)
        // A stop message takes effect before all overdue events.
        let mayTakeNow = forkToStop != nil || !mustWait
        if mayTakeNow { offers.promoteDueMessages(of: batch, at: host.now) }
        if expiry == .unfinished {
            offers.continueLater(horizon: mayTakeNow ? host.now : nil)
        } else if mayTakeNow, !offers.isCollecting(batch, at: host.now) {
            var pass = MessageSelector.Pass()
            let messages = offers.take(
                from: request.queues, upTo: request.limit, as: batch, matching: selector, at: host.now,
                for: node,
                pass: &pass)
            // The filter may have stalled the run.
            try recorder.requireOpen(node)
            if !messages.isEmpty {
                didTake(messages)
                return
            }
            if pass.isUnfinished {
                offers.continueLater(horizon: host.now, after: pass.uncachedPage)
            } else if isOverdue {
                timeOut()
                return
            }
        }
        recordDeadlineIfChanged(deadline, at: node, recorded: recorded)
        waits.add(
            PendingWait(
                goal: .message(queues: request.queues, limit: request.limit), node: node,
                trigger: .messages(selector: selector, batch: batch, receive: didTake),
                deadline: .at(deadline, expire: timeOut), call: call))
        if let forkToStop { stopGate.unblock(forkToStop) }
        host.report(.waitBegan)
    }

    /// Records a pending wait, which needs an entry only to store or change its deadline.
    private func recordDeadlineIfChanged(_ deadline: UInt64?, at node: Node, recorded: HistoryOperation?) {
        let pending = HistoryOperation.next(deadline: deadline, taken: nil)
        let needsEntry = recorded == nil ? deadline != nil : recorded != pending
        if needsEntry { host.record([recorder.addEntry(pending, at: node)]) }
    }
}
