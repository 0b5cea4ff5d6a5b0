import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// The interface of the actor that `StreamingPart` uses.
protocol StreamingHost: ActionHost {
    /// Checks that no other node owns the partition. Calls `reply` on any thread.
    func confirmOwnership(_ reply: @escaping @Sendable (Bool) -> Void)
    /// Returns a function that any thread can call to run `body` later on the shard, between turns.
    func onShard<Value: Sendable>(_ body: @escaping (Value) -> Void) -> @Sendable (Value) -> Void
}

/// Runs handlers with streamed replies: streaming actions and `onRequest`.
///
/// A handler runs like an asynchronous action, and `ActionPart` performs its turns. Unlike an action, it has
/// no timeout once its reply has started, it is cancelled when the reader disconnects, and its reply is not
/// stored. A retried request runs the handler again, reusing the stored turn results.
final class StreamingPart: ActorPart, ActionOwner {
    typealias Resume = (Result<Void, any Error>) -> Void

    private final class Stream {
        let action: RunningAction
        var credit: Int
        var hasStarted = false
        /// The reply parts that wait for flow-control credit, each with the closure that resumes its task.
        var blockedParts: Deque<(part: ReplyPart, resume: Resume)> = []

        init(_ action: RunningAction, credit: Int) {
            self.action = action
            self.credit = credit
        }
    }

    private var streams: [UInt64: Stream] = [:]
    /// The streams whose replies have not started, in deadline order. Started streams are removed lazily.
    private var unstartedStreams: Deque<Stream> = []
    private var actionsByIdentity: [RequestIdentityID: RunningAction] = [:]
    /// Finished requests whose stored turn results must be deleted after the retention period, oldest first.
    private var finishedRequests: Deque<(identity: RequestIdentityID, time: Timestamp)> = []
    private let actions: ActionPart

    init(_ actions: ActionPart) { self.actions = actions }

    /// Whether any handler has not started its reply. A handover waits only for these handlers.
    var hasUnstartedReply: Bool { unstartedStreams.contains { !$0.hasStarted && !$0.action.hasEnded } }

    // MARK: Starting

    func start(_ name: String, _ input: Payload, _ request: ShardRequest, _ host: any StreamingHost) {
        guard let reply = request.request.stream else { return request.reply(.failure(.streamRequired)) }
        guard reply.progress != .unresumable else { return request.reply(.failure(.streamInterrupted)) }
        guard streams.count < host.settings.waitersMax else { return request.reply(.failure(.overloaded)) }
        expireTurnResults(host)
        let number = actions.takeNumber()
        let start = reply.attach(host.onShard { self.handle($0, for: number, host) })
        let action = RunningAction(name, for: request, number: number, stream: start, host)
        guard actions.admit(action, input, host) else { return }
        if let identity = action.identity,
            let earlier = actionsByIdentity.updateValue(action, forKey: identity)
        {
            // Replace the earlier attempt. A retry cannot join it, because it would miss the parts already
            // sent.
            fail(earlier, .streamInterrupted, host)
        }
        let stream = Stream(action, credit: start.credit)
        streams[number] = stream
        unstartedStreams.append(stream)
        host.touch()
        host.deadlinesChanged()
        // Confirm ownership first. The handler may never write a record, so a former owner could otherwise
        // serve stale state.
        host.confirmOwnership(
            host.onShard { [self] isOwner in
                guard isOwner else { return fail(action, .moved, host) }
                guard !action.hasEnded else { return }
                host.whenCommitted {
                    if !action.hasEnded { action.task = host.launch(action, input: input.bytes) }
                }
            })
    }

    private func expireTurnResults(_ host: any PartHost) {
        while let first = finishedRequests.first,
            first.time.rawValue &+ DeduplicationCore.retentionMicros < host.now.rawValue
        {
            finishedRequests.removeFirst()
            host.recordInBatches(actions.recordedTurns.delete(of: first.identity))
        }
    }

    // MARK: Flow control

    /// Sends a part when the reader has credit, and then calls `resume`.
    func yield(_ part: ReplyPart, of action: RunningAction, _ host: any PartHost, _ resume: @escaping Resume)
    {
        guard let stream = streams[action.number] else { return resume(.failure(CancellationError())) }
        if !stream.hasStarted {
            stream.hasStarted = true
            trimUnstarted()
            host.deadlinesChanged()
        }
        stream.blockedParts.append((part, resume))
        send(stream, host)
    }

    private func handle(_ signal: StreamSignal, for number: UInt64, _ host: any PartHost) {
        guard let stream = streams[number] else { return }
        switch signal {
        case .credit(let credit):
            stream.credit += credit
            send(stream, host)
        case .closed: fail(stream.action, .streamInterrupted, host)
        }
    }

    private func send(_ stream: Stream, _ host: any PartHost) {
        while let next = stream.blockedParts.first, stream.credit > 0 || next.part.cost == 0 {
            stream.blockedParts.removeFirst()
            stream.credit -= next.part.cost
            // Send the part only after earlier records are committed (R17). The handler resumes without
            // waiting for that commit.
            host.whenCommitted { [request = stream.action.requests[0]] in request.yield(next.part) }
            next.resume(.success(()))
        }
    }

    // MARK: Ending

    func finish(_ action: RunningAction, _ result: Result<[UInt8], any Error>, _ host: any TurnHost) {
        guard !action.hasEnded else { return }
        if case .success = result { actions.warnOfBypassedTurns(of: action, host) }
        let reply = result.map { ActorReply.output(Payload($0)) }
            .mapError { host.turns.publicError($0, of: action.subject) }
        end(action, reply, cancelling: false, host)
    }

    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost) {
        end(action, .failure(error), cancelling: true, host)
    }

    private func end(
        _ action: RunningAction, _ reply: Result<ActorReply, ActorError>, cancelling: Bool,
        _ host: any PartHost
    ) {
        guard remove(action, cancelling: cancelling) else { return }
        if let identity = action.identity, action.hasTurns { finishedRequests.append((identity, host.now)) }
        host.touch()
        host.markUsedByAction()
        host.deadlinesChanged()
        host.whenCommitted { action.reply(reply) }
    }

    private func remove(_ action: RunningAction, cancelling: Bool) -> Bool {
        guard let stream = streams.removeValue(forKey: action.number) else { return false }
        if let identity = action.identity, actionsByIdentity[identity] === action {
            actionsByIdentity[identity] = nil
        }
        action.close(cancelling: cancelling)
        trimUnstarted()
        for blocked in stream.blockedParts { blocked.resume(.failure(CancellationError())) }
        return true
    }

    private func trimUnstarted() {
        while let first = unstartedStreams.first, first.hasStarted || first.action.hasEnded {
            unstartedStreams.removeFirst()
        }
    }

    var runningActions: [RunningAction] { streams.values.map(\.action).sorted { $0.number < $1.number } }

    var deadline: Timestamp? { unstartedStreams.first?.action.deadline }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        while let action = unstartedStreams.first?.action, action.isOverdue(at: time, host) {
            let task = action.task
            fail(action, .actionTimedOut(action.name, after: "\(host.kind.options.actionTimeout)"), host)
            task?.abandon()
        }
    }

    func isBusy(at time: Timestamp) -> Bool { !streams.isEmpty }

    func stop(with error: ActorError, _ host: any PartHost) {
        // Replace `nodeStopping` with `moved`, so that readers resume at the next owner. `nodeStopping` would
        // wrongly imply that the request never ran.
        for action in runningActions { fail(action, error.is(.nodeStopping) ? .moved : error, host) }
    }

    func epochEnded() { for action in runningActions { _ = remove(action, cancelling: true) } }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? {
        actor.liveActor?.parts.streaming.isBusy(at: actor.now) == true ? .request(at: actor.now) : nil
    }
}
