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
    /// Returns true if the partition is being handed over, and takes the action's request for the next owner.
    func holdsBack(_ action: RunningAction) -> Bool
}

/// Executes actions. A synchronous action is one turn. An asynchronous action is a task with any number of
/// turns, which starts again for a retried request only until its first change (A11).
final class ActionPart: ActorPart, ActionOwner {
    /// The running asynchronous actions, in start order, which is also deadline order.
    private(set) var runningActions: [RunningAction] = []
    private var startCount: UInt64 = 0
    let outcomes: ActionOutcomes
    private let deduplication: DeduplicationPart
    /// Nil until an action waits for a condition.
    private(set) var conditions: ActionConditions?
    /// The unfinished calls of asynchronous and streaming actions to other actors.
    var calls: [NestedCall] = []
    /// The running action whose turn has destroyed the actor. The actor stays in memory until it ends.
    private(set) var destroyer: RunningAction?
    /// Called when `destroyer` ends.
    var onDestroyerEnd: (() -> Void)?

    init(_ deduplication: DeduplicationPart) {
        self.deduplication = deduplication
        outcomes = ActionOutcomes(deduplication)
    }

    func restore(_ host: any PartHost) { outcomes.mayHaveStoredTurns = true }

    // MARK: Synchronous actions

    func perform(_ name: String, _ input: Payload, _ request: ShardRequest, _ host: any ActionHost) {
        guard !host.kind.asyncActions.contains(name) else { return start(name, input, request, host) }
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

    /// Returns the request that started a running action with the same identity, if any.
    func runningRequest(withKeyOf request: ActorRequest) -> ActorRequest? {
        guard !runningActions.isEmpty, let identity = request.identity?.identityInActor else { return nil }
        return runningActions.first { $0.identity == identity }?.requests.first?.request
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

    /// Validates the input and binds the idempotency key before an action starts.
    /// - Returns: `false` if the request was rejected or held back.
    func admit(_ action: RunningAction, _ input: Payload, _ host: any ActionHost) -> Bool {
        if host.holdsBack(action) { return false }
        let request = action.requests[0]
        do {
            // Validate the input first, so that an invalid request does not consume its idempotency key.
            if action.httpRequest == nil {
                try host.turns.validate {
                    try host.kind.validate(input: input.bytes, of: action.name, origin: request.inputOrigin)
                }
            }
            guard host.isActive else { throw ActorError.moved }
            // The key identifies the action's external calls, even after a failure or a crash.
            let binding: [TurnOperation] = try deduplication.bindKey(of: request.request, host)
            if !binding.isEmpty { host.record(binding) {} }
        } catch {
            action.close(cancelling: false)
            request.reply(.failure(host.turns.publicError(error, of: action.subject)))
            return false
        }
        return true
    }

    func finish(_ action: RunningAction, _ result: Result<[UInt8], any Error>, _ host: any TurnHost) {
        guard !action.hasEnded else { return }
        switch result {
        case .success(let output) where output.count <= RecordedValue.bytesMax:
            let reply = ActorReply.output(Payload(output))
            if host.isActive { host.didAcceptInput(of: action.requests[0]) }
            remove(action, cancelling: false, host)
            host.record(outcomes.store(.success(reply), of: action, host)) { action.reply(.success(reply)) }
            didEnd(action)
        case .success: fail(action, .tooLarge("the action's output", limit: RecordedValue.bytesMax), host)
        case .failure(let cause): finish(action, throwing: cause, host)
        }
    }

    private func finish(_ action: RunningAction, throwing cause: any Error, _ host: any TurnHost) {
        var failure: ActionOutcomes.Failure = outcomes.failure(of: action, throwing: cause, host)
        if action.scheduledAt != nil, !(cause is ActorError) {
            let record: FailureRecord = host.turns.failureRecord(of: cause)
            failure.error.metadata[SchedulePart.causeKey] = "\(record.type): \(record.message)"
        }
        remove(action, cancelling: false, host)
        let error: ActorError = failure.error
        if failure.operations.isEmpty {
            for request in action.requests {
                host.replyToRead(
                    request, with: .failure(request.isStoredCall ? error.endingStoredCall : error))
            }
        } else {
            host.record(failure.operations) { action.reply(.failure(error)) }
        }
        didEnd(action)
    }

    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost) {
        end(action, with: outcomes.failure(of: action, interruptedBy: error, host), host)
    }

    private func end(_ action: RunningAction, with failure: ActionOutcomes.Failure, _ host: any PartHost) {
        remove(action, cancelling: true, host)
        host.recordIfAny(failure.operations) { action.reply(.failure(failure.error)) }
        didEnd(action)
    }

    private func remove(_ action: RunningAction, cancelling: Bool, _ host: any PartHost) {
        if let index = runningActions.firstIndex(where: { $0 === action }) {
            runningActions.remove(at: index)
        }
        close(action, cancelling: cancelling)
        host.touch()
        if !action.isDeclaredFiring { host.markUsedByAction() }
        host.deadlinesChanged()
    }

    /// Ends an asynchronous or streaming action, and its calls.
    func close(_ action: RunningAction, cancelling: Bool) {
        action.close(cancelling: cancelling)
        for call in calls where call.action === action { call.cancel() }
    }

    /// Lets a destroyed actor unload if it waits for this action. Call it after the action's last record.
    func didEnd(_ action: RunningAction) {
        guard action === destroyer else { return }
        destroyer = nil
        onDestroyerEnd.take()?()
    }

    /// Ends all actions, and returns them with their unanswered requests.
    func abandonAll(cancelling: Bool) -> [RunningAction] {
        let actions = exchange(&runningActions, with: [])
        for action in actions { close(action, cancelling: cancelling) }
        return actions
    }

    var deadline: Timestamp? {
        let actionDeadline: Timestamp? = (destroyer ?? runningActions.first)?.deadline
        if calls.isEmpty, conditions == nil { return actionDeadline }
        let callDeadline: Timestamp? = calls.lazy.compactMap(\.deadline).min()
        return [actionDeadline, callDeadline, conditions?.deadline].compactMap { $0 }.min()
    }

    /// Whether every running action waits for a later turn or for the clock.
    var isIdle: Bool {
        let working: [RunningAction] = runningActions.filter { action in
            !calls.contains { $0.action === action && $0.awaitsResend }
        }
        return conditions?.suspendsAll(working) ?? working.isEmpty
    }

    /// Returns the conditions that actions await, which most actors never need.
    func makeConditions() -> ActionConditions {
        let made: ActionConditions = conditions ?? ActionConditions()
        conditions = made
        return made
    }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        conditions?.timerFired(at: time, host)
        for call in calls { call.timerFired(at: time) }
        for action in runningActions where action.isOverdue(at: time, host) { timeOut(action, host) }
    }

    func isBusy(at time: Timestamp) -> Bool { !runningActions.isEmpty }

    func stop(with error: ActorError, _ host: any PartHost) {
        var error: ActorError = error
        if error.is(.actorDestroyed) { error.message += " before the action returned" }
        for action in runningActions where !outlives(error, action) {
            end(action, with: ActionOutcomes.Failure(error: action.error(forStopWith: error)), host)
        }
    }

    /// Whether an action continues although the actor stops with `error`.
    func outlives(_ error: ActorError, _ action: RunningAction) -> Bool {
        action === destroyer && error.is(.actorDestroyed)
    }

    func epochEnded() {
        _ = abandonAll(cancelling: true)
        destroyer = nil
        onDestroyerEnd = nil
    }

    // MARK: Changes of asynchronous actions

    /// Throws if the action can no longer use its actor.
    func requireActor(for action: RunningAction) throws {
        guard !action.hasEnded else { throw CancellationError() }
        guard action !== destroyer else { throw UseAfterDestruction() }
    }

    private func requireChangeIsAllowed(by action: RunningAction, _ host: any PartHost) throws {
        try requireActor(for: action)
        // A duplicate runs beside the streamed body of a handler that has made no change yet.
        if action.httpRequest != nil, action.changeCount == 0, let identity = action.identity,
            try deduplication.lookUp(identity, host) != .new
        {
            throw ActorError(.actionInterrupted, "a duplicate of this request has already made a change")
        }
        guard action.isResumed, !action.isIdempotent else { return }
        throw ActorError(
            .actionInterrupted,
            """
            \(action.subject) was resumed, so a turn or a call could repeat an earlier change; declare it \
            with `idempotent: true` if that is safe, or make changes only while `stream.position` is nil
            """)
    }

    /// Counts a call to another action. Returns the operations that must commit before the call is sent.
    func beginCall(by action: RunningAction, _ host: any PartHost) throws -> [TurnOperation] {
        try requireChangeIsAllowed(by: action, host)
        action.countCall()
        guard action.hasFinalChange, action.changeCount == 1 else { return [] }
        StepAttempt.allowHandoverDelay(host.kind.options.actionTimeout)
        return outcomes.mark(action, host)
    }

    /// Runs a turn, and calls `resume` after the commit.
    func runTurn(
        _ name: String?, of action: RunningAction, _ body: (Timestamp) throws -> (any Sendable, TurnEffects),
        _ host: any TurnHost, _ resume: @escaping (Result<any Sendable, any Error>) -> Void
    ) {
        guard !action.hasEnded else { return resume(.failure(CancellationError())) }
        do {
            try performTurn(name, of: action, body, host) { resume(.success($0)) }
        } catch { host.whenCommitted { resume(.failure(error)) } }
    }

    /// Runs a turn, and records it together with the interruption that a retry would receive.
    private func performTurn(
        _ name: String?, of action: RunningAction, _ body: (Timestamp) throws -> (any Sendable, TurnEffects),
        _ host: any TurnHost, committed: @escaping (any Sendable) -> Void
    ) throws {
        try requireChangeIsAllowed(by: action, host)
        let site: TurnSite = name.map { .turn($0) } ?? .ofAction(action.name)
        let isOneWay = action.requests.first?.isOneWay == true
        let now = host.now
        let (value, turn) = try host.turns.perform(site, in: action.trace, mayExceedOutboxLimit: isOneWay) {
            let (value, effects) = try body(now)
            return (TurnValue(value: value), effects)
        }
        action.countTurn(named: name)
        if action.mustFinish { StepAttempt.allowHandoverDelay(host.kind.options.actionTimeout) }
        if turn.destroysActor, !action.hasEnded {
            destroyer = action
            // A stream has no deadline of its own, and must not keep the address occupied.
            if action.stream != nil { action.renewDeadline(host) }
        }
        // Even an idempotent action cannot start again in a destroyed actor.
        let needsMark: Bool = action.hasFinalChange || turn.destroysActor
        host.touch()
        host.record(turn, also: needsMark ? outcomes.mark(action, host) : []) { committed(value.value) }
    }

    func begin(
        _ wait: ActionConditions.Wait, _ host: any TurnHost,
        _ resume: @escaping (Result<Bool, any Error>) -> Void
    ) throws {
        try requireActor(for: wait.action)
        var commit: ActionConditions.Commit?
        if let body = wait.request.commit {
            commit = { committed in
                try self.performTurn(wait.request.name, of: wait.action, body, host) { _ in committed() }
            }
        }
        makeConditions().begin(wait, commit: commit, host, resume: resume)
    }

    func read(
        _ sql: SQL, for action: RunningAction, _ host: any TurnHost,
        _ resume: @escaping (Result<[SQLRow], any Error>) -> Void
    ) {
        guard !action.hasEnded else { return resume(.failure(CancellationError())) }
        host.touch()
        let rows = Result<[SQLRow], any Error> {
            try requireActor(for: action)
            return try host.turns.rows(sql, in: .ofAction(action.name))
        }
        host.whenCommitted { resume(rows) }
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? {
        actor.liveActor?.parts.actions.isBusy(at: actor.now) == true ? .request(at: actor.now) : nil
    }
}

/// Hides the result of a turn from `TurnRunner`, which would count it as stored data.
private struct TurnValue {
    let value: any Sendable
}

/// The error for an action that uses its actor or calls an action after it has destroyed the actor.
private struct UseAfterDestruction: Error, CustomStringConvertible {
    var description: String { "the action has destroyed its actor; make the destroying turn its last change" }
}

extension ActorError {
    fileprivate var isFromUserCode: Bool {
        let isInternal = group == ActorError.internalError.group && code == ActorError.internalError.code
        return group == "user" || isInternal
    }
}
