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
/// no timeout once its reply has started, and it is cancelled when the reader disconnects. Until `onRequest`
/// returns, it is an ordinary action: it outlasts a disconnect, and a duplicate joins it.
final class StreamingPart: ActorPart, ActionOwner {
    typealias Resume = (Result<Void, any Error>) -> Void

    private final class Stream {
        let action: RunningAction
        var credit: Int
        var hasStarted = false
        var hasLostReader: Bool = false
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
    /// The streaming actions, and the `onRequest` handlers that have not returned.
    private var actionsByIdentity: [RequestIdentityID: RunningAction] = [:]
    private let actions: ActionPart

    init(_ actions: ActionPart) { self.actions = actions }

    /// Whether any handler has not started its reply. A handover waits only for these handlers.
    var hasUnstartedReply: Bool { unstartedStreams.contains { !$0.hasStarted && !$0.action.hasEnded } }

    // MARK: Starting

    /// Returns the request that started an `onRequest` handler with the same identity, until it returns.
    func runningRequest(withKeyOf request: ActorRequest) -> ActorRequest? {
        joinableHandler(for: request)?.requests[0].request
    }

    private func joinableHandler(for request: ActorRequest) -> RunningAction? {
        guard !actionsByIdentity.isEmpty, let identity = request.identity?.identityInActor,
            let action = actionsByIdentity[identity], action.httpRequest != nil
        else { return nil }
        return action
    }

    func start(_ name: String, _ input: Payload, _ request: ShardRequest, _ host: any StreamingHost) {
        guard let reply = request.request.stream else { return request.reply(.failure(.streamRequired)) }
        guard reply.progress != .unresumable else { return request.reply(.failure(.streamInterrupted)) }
        if let handler = joinableHandler(for: request.request) {
            handler.requests.append(request)
            return
        }
        guard streams.count < host.settings.waitersMax else { return request.reply(.failure(.overloaded)) }
        let number = actions.takeNumber()
        let start = reply.attach(host.onShard { self.handle($0, for: number, host) })
        let action = RunningAction(name, for: request, number: number, stream: start, host)
        guard actions.admit(action, input, host) else { return }
        if let identity = action.identity,
            let earlier = actionsByIdentity.updateValue(action, forKey: identity)
        {
            // Replace the earlier attempt, which is idempotent or has made no change. A retry cannot join it,
            // because it would miss the parts already sent.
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

    /// Stores the response that `onRequest` has returned, and passes it to the duplicates that have joined.
    /// The handler's task then sends it to the first request.
    /// - Parameter response: Nil if the body is streamed, which only the first request can receive.
    func didRespond(with response: RecordedResponse?, _ action: RunningAction, _ host: any StreamingHost) {
        guard let stream = streams[action.number] else { return }
        let duplicates: [ShardRequest] = Array(action.requests.dropFirst())
        action.requests.removeLast(duplicates.count)
        forgetIdentity(of: action)
        let hasChanged: Bool = action.mustFinish
        action.hasResponded = true
        action.hasCompleteResponse = response != nil
        var operations: [TurnOperation] = []
        let isStored: Bool = hasChanged && action.identity != nil
        if isStored, host.admission.version.supports(.recordedResponses), let reply = response?.storedReply {
            operations = actions.outcomes.store(.success(reply), of: action, host)
        }
        if let response {
            host.recordIfAny(operations) { for request in duplicates { response.send(to: request) } }
        } else if hasChanged {
            let error: ActorError = action.interruption(by: .streamInterrupted)
            host.whenCommitted { for request in duplicates { request.reply(.failure(error)) } }
        } else {
            for request in duplicates { start(action.name, .null, request, host) }
        }
        if stream.hasLostReader { fail(action, .streamInterrupted, host) }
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
        case .closed where stream.action.httpRequest != nil && !stream.action.hasResponded:
            stream.hasLostReader = true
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
        switch result {
        case .success(let output): end(action, .success(.output(Payload(output))), cancelling: false, host)
        case .failure(let cause):
            let failure: ActionOutcomes.Failure = actions.outcomes.failure(of: action, throwing: cause, host)
            end(action, .failure(failure.error), recording: failure.operations, cancelling: false, host)
        }
    }

    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost) {
        guard !action.hasEnded else { return }
        let failure: ActionOutcomes.Failure = actions.outcomes.failure(of: action, interruptedBy: error, host)
        end(action, .failure(failure.error), recording: failure.operations, cancelling: true, host)
    }

    private func end(
        _ action: RunningAction, _ reply: Result<ActorReply, ActorError>,
        recording operations: [TurnOperation] = [], cancelling: Bool, _ host: any PartHost
    ) {
        guard remove(action, cancelling: cancelling) else { return }
        host.touch()
        host.markUsedByAction()
        host.deadlinesChanged()
        host.recordIfAny(operations) { action.reply(reply) }
        actions.didEnd(action)
    }

    private func remove(_ action: RunningAction, cancelling: Bool) -> Bool {
        guard let stream = streams.removeValue(forKey: action.number) else { return false }
        forgetIdentity(of: action)
        actions.close(action, cancelling: cancelling)
        trimUnstarted()
        for blocked in stream.blockedParts { blocked.resume(.failure(CancellationError())) }
        return true
    }

    private func forgetIdentity(of action: RunningAction) {
        guard let identity = action.identity, actionsByIdentity[identity] === action else { return }
        actionsByIdentity[identity] = nil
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
            timeOut(action, host)
        }
    }

    func isBusy(at time: Timestamp) -> Bool { !streams.isEmpty }

    func stop(with error: ActorError, _ host: any PartHost) {
        // Replace `nodeStopping` with `moved`, so that readers resume at the next owner. `nodeStopping` would
        // wrongly imply that the request never ran.
        let cause: ActorError = error.is(.nodeStopping) ? .moved : error
        for action in runningActions where !actions.outlives(error, action) {
            end(action, .failure(action.error(forStopWith: cause)), cancelling: true, host)
        }
    }

    func epochEnded() { for action in runningActions { _ = remove(action, cancelling: true) } }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? {
        actor.liveActor?.parts.streaming.isBusy(at: actor.now) == true ? .request(at: actor.now) : nil
    }
}
