import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// The actor operations that `ActionPart` needs to start asynchronous actions.
protocol ActionHost: TurnHost {
    /// Starts the code of an asynchronous action. The code calls `ActionPart.runTurn` and `finish`.
    func launch(_ action: RunningAction, input: [UInt8]) -> any ActionTask
}

/// Executes actions. A synchronous action is one turn. An asynchronous action is a task with any number of
/// turns. Their results are stored until the action succeeds, so that a retried request does not execute
/// committed turns again (A13).
final class ActionPart: ActorPart, ActionOwner {
    /// The running asynchronous actions, in start order, which is also deadline order.
    private(set) var runningActions: [RunningAction] = []
    private var startCount: UInt64 = 0
    let recordedTurns: RecordedTurns = RecordedTurns()
    private let deduplication: DeduplicationPart
    /// Nil until an action waits for a condition.
    private(set) var conditions: ActionConditions?

    init(_ deduplication: DeduplicationPart) { self.deduplication = deduplication }

    func restore(_ host: any PartHost) { recordedTurns.mayHaveEarlierTurns = true }

    // MARK: Synchronous actions

    func perform(_ name: String, _ input: Payload, _ request: ShardRequest, _ host: any ActionHost) {
        guard !host.kind.asyncActions.contains(name) else { return start(name, input, request, host) }
        if recordedTurns.mayHaveEarlierTurns {
            let identity: RequestIdentityID? = request.request.identity?.identityInActor
            recordedTurns.warnIfCommitted(by: identity, beforeSynchronous: name, host)
        }
        respond(to: request, .action(name), isQuery: host.kind.queries.contains(name), host) { now in
            try call(
                name, input.bytes, origin: request.inputOrigin, at: now,
                outputBytesMax: RecordedValue.bytesMax,
                caller: request.request.context,
                host)
        }
    }

    /// Calls the code of a synchronous action, inside a turn.
    func call(
        _ name: String, _ input: [UInt8], origin: InputOrigin, at now: Timestamp, outputBytesMax: Int,
        caller: RequestContext? = nil,
        _ host: any TurnHost
    ) throws -> (ActorReply, TurnEffects?) {
        let (output, effects) = try host.instance.perform(
            name, input: input, origin: origin, now: now, scheduledAt: nil, caller: caller)
        try ActorError.checkSize(output.count, "the action's output", limit: outputBytesMax)
        return (.output(Payload(output)), effects)
    }

    /// Runs a turn, and replies to the request with its result.
    func respond(
        to request: ShardRequest, _ place: TurnSite, isQuery: @autoclosure () -> Bool = false,
        _ host: any TurnHost, _ body: (_ now: Timestamp) throws -> (ActorReply, TurnEffects?)
    ) {
        let now = host.now
        do {
            let (reply, turn) = try host.turns.perform(
                place, in: request.request.trace, mayExceedOutboxLimit: request.isOneWay
            ) { try body(now) }
            host.didAcceptInput(of: request)
            if turn.isQuery { return host.replyToRead(request, with: .success(reply)) }
            deduplication.respond(to: request, with: .success(reply), recording: turn, host)
        } catch {
            let error = host.turns.publicError(error, of: place.description)
            // Store errors thrown by user code, so that a delayed duplicate cannot succeed after the client
            // has seen the request fail (A13). Other errors are not stored, so the request can be retried.
            guard error.isFromUserCode, request.request.identity != nil, !isQuery(),
                ReplyRecord.encode(.failure(error)).count <= RecordedValue.bytesMax
            else { return host.replyToRead(request, with: .failure(error)) }
            deduplication.respond(to: request, with: .failure(error), host)
        }
    }

    // MARK: Asynchronous actions

    /// Returns the request that started a running action with the same idempotency key, if any.
    func runningRequest(withKeyOf request: ActorRequest) -> ActorRequest? {
        guard !runningActions.isEmpty, let key = request.clientKey else { return nil }
        return runningActions.first { $0.identity == key }?.requests.first?.request
    }

    private func start(_ name: String, _ input: Payload, _ request: ShardRequest, _ host: any ActionHost) {
        let identity = request.request.identity?.identityInActor
        if let identity, let action = runningActions.first(where: { $0.identity == identity }) {
            return action.requests.append(request)
        }
        guard runningActions.count < host.settings.waitersMax else {
            return request.reply(.failure(.overloaded))
        }
        let action = RunningAction(name, for: request, number: takeNumber(), host)
        guard admit(action, input, host) else { return }
        runningActions.append(action)
        host.touch()
        host.deadlinesChanged()
        // Launch only after earlier records are committed, because the action can have external side effects.
        host.whenCommitted { if !action.hasEnded { action.task = host.launch(action, input: input.bytes) } }
    }

    func takeNumber() -> UInt64 {
        startCount += 1
        return startCount
    }

    /// Loads stored turn results, validates the input and binds the idempotency key before an action starts.
    /// - Returns: `false` if the request was rejected.
    func admit(_ action: RunningAction, _ input: Payload, _ host: any TurnHost) -> Bool {
        let request = action.requests[0]
        do {
            if action.identity != nil { try recordedTurns.load(host) }
            // Validate the input first, so that an invalid request does not consume its idempotency key.
            if action.httpRequest == nil {
                try host.turns.validate {
                    try host.kind.validate(input: input.bytes, of: action.name, origin: request.inputOrigin)
                }
            }
            guard host.isActive else { throw ActorError.moved }
            try bindKey(of: action, host)
        } catch {
            request.reply(.failure(host.turns.publicError(error, of: action.subject)))
            return false
        }
        return true
    }

    /// Reserves the idempotency key before the action starts. The key identifies the action's turns and
    /// external calls, even after a failure or a crash.
    private func bindKey(of action: RunningAction, _ host: any PartHost) throws(ActorError) {
        let binding = try deduplication.bindKey(of: action.requests[0].request, host)
        if !binding.isEmpty {
            host.record(recordedTurns.deleteExpired(of: action.identity, host) + binding) {}
        }
        guard let identity = action.identity else { return }
        action.keyBoundAt = try deduplication.bindingTime(of: identity, host)
    }

    func finish(_ action: RunningAction, _ result: Result<[UInt8], any Error>, _ host: any TurnHost) {
        guard !action.hasEnded else { return }
        switch result {
        case .success(let output) where output.count <= RecordedValue.bytesMax:
            let reply = ActorReply.output(Payload(output))
            warnOfBypassedTurns(of: action, host)
            host.didAcceptInput(of: action.requests[0])
            remove(action, cancelling: false, host)
            let memory = deduplication.storeOutcome(
                action.requests[0].request, .result(.success(reply)), host)
            host.record(memory + recordedTurns.delete(of: action.identity)) { action.reply(.success(reply)) }
        case .success: fail(action, .tooLarge("the action's output", limit: RecordedValue.bytesMax), host)
        case .failure(let cause):
            // Keep the stored turn results, so that a retry does not repeat committed turns.
            let error = host.turns.publicError(cause, of: "action \(action.name)")
            remove(action, cancelling: false, host)
            // A timeout may have caused the error, which would then recur in every retry.
            let timeouts: [TurnOperation] = recordedTurns.removeTimeouts(of: action.identity)
            if !timeouts.isEmpty {
                host.recordInBatches(timeouts)
                host.record([]) {}
            }
            for request in action.requests {
                var reply: ActorError = request.isStoredCall ? error.endingStoredCall : error
                if request.isStoredCall, reply.isNodeError, let sender = request.sender {
                    ActionWarnings(action, host).nodeErrorFailedCall(from: sender, with: reply)
                }
                if request.scheduledAt != nil, !(cause is ActorError) {
                    let failure = host.turns.failureRecord(of: cause)
                    reply.metadata[SchedulePart.causeKey] = "\(failure.type): \(failure.message)"
                }
                host.replyToRead(request, with: .failure(reply))
            }
        }
    }

    func warnOfBypassedTurns(of action: RunningAction, _ host: any PartHost) {
        let bypassed: [ActionTurn.Name] = recordedTurns.names(
            of: action.identity, notIn: action.progress.turns)
        ActionWarnings(action, host).retrySucceeded(bypassing: bypassed)
    }

    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost) {
        remove(action, cancelling: true, host)
        host.whenCommitted { action.reply(.failure(error)) }
    }

    private func remove(_ action: RunningAction, cancelling: Bool, _ host: any PartHost) {
        if let index = runningActions.firstIndex(where: { $0 === action }) {
            runningActions.remove(at: index)
        }
        action.close(cancelling: cancelling)
        host.touch()
        host.markUsedByAction()
        host.deadlinesChanged()
    }

    /// Ends all actions, and returns their unanswered requests.
    func abandonAll(cancelling: Bool) -> [ShardRequest] {
        let actions = exchange(&runningActions, with: [])
        for action in actions { action.close(cancelling: cancelling) }
        return actions.flatMap(\.requests)
    }

    /// The timeouts of the actions' calls to other actors.
    var callTimeouts: [(call: OpenOperation<ActorReply>, at: Timestamp)] = []

    var deadline: Timestamp? {
        let actionDeadline: Timestamp? = runningActions.first?.deadline
        if callTimeouts.isEmpty, conditions == nil { return actionDeadline }
        return [actionDeadline, callTimeouts.lazy.map(\.at).min(), conditions?.deadline].compactMap { $0 }
            .min()
    }

    /// Returns the conditions that actions await, which most actors never need.
    func makeConditions() -> ActionConditions {
        let made: ActionConditions = conditions ?? ActionConditions()
        conditions = made
        return made
    }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        conditions?.timerFired(at: time, host)
        for (call, due) in callTimeouts where due <= time { call.resume(.success(.timedOut)) }
        callTimeouts.removeAll { $0.at <= time }
        for action in runningActions where action.isOverdue(at: time, host) {
            let task = action.task
            fail(action, .actionTimedOut(action.name, after: "\(host.kind.options.actionTimeout)"), host)
            task?.abandon()
        }
    }

    func isBusy(at time: Timestamp) -> Bool { !runningActions.isEmpty }

    func stop(with error: ActorError, _ host: any PartHost) {
        var error: ActorError = error
        if error.is(.actorDestroyed) {
            error.message += " before the action returned; the action may have had effects"
        }
        for action in runningActions { fail(action, error, host) }
    }

    func epochEnded() { _ = abandonAll(cancelling: true) }

    // MARK: Turns of asynchronous actions

    /// Runs a turn, or returns its stored result. Calls `resume` after the commit.
    func runTurn(
        _ name: String?, of action: RunningAction, _ body: (Timestamp) throws -> (RecordedValue, TurnEffects),
        _ host: any TurnHost, _ resume: @escaping (Result<OperationResult, any Error>) -> Void
    ) {
        guard !action.hasEnded else { return resume(.failure(CancellationError())) }
        do {
            let id: ActionTurn.Name = try action.progress.turns.next(name, of: "turn")
            if let turn = recordedTurn(id, of: action) {
                if name == nil, action.identity.map(recordedTurns.wasLoaded) == true {
                    ActionWarnings(action, host).retryMatchedStoredUnnamedTurn()
                }
                host.whenCommitted { resume(.success(.recorded(turn.value))) }
                return
            }
            try performTurn(id, of: action, body, host) { resume(.success(.fresh($0))) }
        } catch { host.whenCommitted { resume(.failure(error)) } }
    }

    private func recordedTurn(_ id: ActionTurn.Name, of action: RunningAction) -> ActionTurn? {
        action.identity.flatMap { recordedTurns.turn(id, of: $0) }
    }

    /// Runs a new turn, and records it together with the waits that have led to it.
    private func performTurn(
        _ id: ActionTurn.Name, of action: RunningAction,
        _ body: (Timestamp) throws -> (RecordedValue, TurnEffects), _ host: any TurnHost,
        committed: @escaping (any Sendable) -> Void
    ) throws {
        var site: TurnSite = .ofAction(action.name)
        if case .given(let name) = id { site = .turn(name) }
        let isOneWay = action.requests.first?.isOneWay == true
        let now = host.now
        let (value, turn) = try host.turns.perform(site, in: action.trace, mayExceedOutboxLimit: isOneWay) {
            try body(now)
        }
        if turn.destroysActor, action.scheduledAt == nil { ActionWarnings(action, host).turnDestroyedActor() }
        // Use the time at which the idempotency key was bound, so that the result expires with the key.
        let time = action.keyBoundAt ?? host.now.rawValue
        let result = ActionTurn(time: time, value: value.bytes, waits: action.progress.takeEndedWaits())
        let extra: [TurnOperation] =
            action.identity.map { [recordedTurns.add(result, named: id, to: $0)] } ?? []
        host.touch()
        host.record(turn, also: extra) { committed(value.value) }
    }

    /// Begins a wait, or returns the outcome that an earlier execution of the request has recorded.
    func begin(
        _ wait: ActionConditions.Wait, _ host: any TurnHost,
        _ resume: @escaping (Result<Bool, any Error>) -> Void
    ) throws {
        let action: RunningAction = wait.action
        guard !action.hasEnded else { throw CancellationError() }
        if action.progress.recordedWaits == nil {
            action.progress.recordedWaits = try recordedTurns.waits(of: action.identity)
        }
        let reached: ActionProgress.ReachedWait = try action.progress.reach(wait.request)
        var outcome: Bool? = reached.outcome
        var commit: ActionConditions.Commit?
        if let body = wait.request.commit, let turn = reached.turn {
            commit = { committed in try self.performTurn(turn, of: action, body, host) { _ in committed() } }
            // Only the turn shows success, because a deploy can add `commit` to a recorded wait.
            if outcome == true { outcome = nil }
            if recordedTurn(turn, of: action) != nil { outcome = true }
        }
        if let outcome {
            host.whenCommitted { resume(.success(outcome)) }
            return
        }
        makeConditions().begin(wait, commit: commit, host) { result in
            if let id = reached.id, case .success(let wasMet) = result {
                action.progress.waitEnded(id, wasMet: wasMet)
            }
            resume(result)
        }
    }

    func read(
        _ sql: SQL, for action: RunningAction, _ host: any TurnHost,
        _ resume: @escaping (Result<[SQLRow], any Error>) -> Void
    ) {
        guard !action.hasEnded else { return resume(.failure(CancellationError())) }
        host.touch()
        let rows = Result { try host.turns.rows(sql, in: .ofAction(action.name)) }
        host.whenCommitted { resume(rows) }
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        if actor.liveActor?.parts.actions.isBusy(at: actor.now) == true { return .request(at: actor.now) }
        // An interrupted call can wait for a deploy or for the release of a hold.
        let interrupted = try actor.unfinishedRequests.requests(with: actor.storedItems(.actionTurn))
        return interrupted.isEmpty ? nil : .request(at: actor.now)
    }
}

extension ActorError {
    fileprivate var isFromUserCode: Bool {
        let isInternal = group == ActorError.internalError.group && code == ActorError.internalError.code
        return group == "user" || isInternal
    }
}
