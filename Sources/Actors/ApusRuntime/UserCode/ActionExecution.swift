import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusTracing
import ApusWorkflowCore
import Logging
import Synchronization

/// Executes the code of an asynchronous action, and moves its calls to the actor's shard.
///
/// `@unchecked Sendable`: the variables are used only on the shard.
final class ActionExecution: ActionDriver, ActionTask, UserCode, @unchecked Sendable {
    let idempotencyKey: String
    private let actor: LiveActor
    private let action: RunningAction
    private var task: Task<Void, Never>?
    private var hasTrapped: Bool = false
    /// Whether the actor is running one of this action's closures. It remains true after a trap.
    private let ownsTurn: Atomic<Bool> = Atomic(false)
    /// The number of waits for the runtime, which do not end when the task is cancelled.
    private let runtimeWaitCount: Atomic<Int> = Atomic(0)
    /// The number of blobs that this execution has stored, by content hash. The count is part of a blob's
    /// fingerprint, so that storing the same content twice creates two blobs.
    private var blobCounts: [UInt64: Int] = [:]

    init(_ action: RunningAction, input: [UInt8], of actor: LiveActor) {
        self.action = action
        self.actor = actor
        let work = action.requests[0].workID
        let own =
            work ?? action.identity?.encoded
            ?? TurnOperation.itemID(action.number) + TurnOperation.itemID(action.deadline.rawValue)
        // Omit the actor ID for stored calls and schedule firings, so that their keys stay the same after a
        // restore changes the ID.
        let id = work == nil ? actor.id : .partition
        let run = LiveActor.runName(actor.shard.store.identity, actor.address, id)
        idempotencyKey = StableNames.idempotencyKey(run: run + own, path: HistoryPath([.name(action.name)]))
        let instance = actor.instance
        let span = TraceSpan.start(
            "execute \(actor.address.kind).\(action.name)", tracer: actor.settings.tracer,
            parent: action.requests[0].request.trace
        ) { $0.setActor(actor.address) }
        action.span = span
        action.marker = actor.settings.exits?.markSuspended(actor.exitMark)
        task = Task(executorPreference: self) { [self] in
            let result: Result<[UInt8], any Error>
            do {
                result = .success(try await span.enclosing { try await execute(input, instance) })
            } catch let error as ActorError {
                result = .failure(error.escapingFromAction)
            } catch {
                result = .failure(error)
            }
            actor.shard.executor.perform {
                // Describing the action's error runs user code.
                actor.whenOutsideTurn { self.owningTraps { self.owner.finish(action, result, actor) } }
            }
        }
    }

    private func execute(_ input: [UInt8], _ instance: any ActorInstance) async throws -> [UInt8] {
        guard let request = action.httpRequest else {
            return try await instance.perform(action.name, input: input, self)
        }
        try await instance.respond(to: request, self)
        return Payload.null.bytes
    }

    private var owner: any ActionOwner { actor.parts.owner(of: action) }

    func cancel() {
        assert(actor.shard.isOnShard)
        actor.cancel(task)
    }

    func abandon() {
        let executor = actor.shard.executor
        let hasKnownWait = hasTrapped || runtimeWaitCount.load(ordering: .relaxed) > 0
        if let task, !hasKnownWait { executor.overdueTasks.watch(task, of: self, on: executor) }
        actor.faults.abandon(self)
    }

    // MARK: ActionDriver

    var scheduledAt: Timestamp? { action.scheduledAt }
    var caller: RequestContext? { action.caller }
    var streamPosition: String? { action.stream?.position }

    /// Starts an operation on the shard, and waits until it is resumed or the epoch ends.
    @concurrent private func onShard<Value: Sendable>(
        _ start: @escaping @Sendable (OpenOperation<Value>) -> Void
    ) async throws -> Value {
        runtimeWaitCount.add(1, ordering: .relaxed)
        defer { runtimeWaitCount.subtract(1, ordering: .relaxed) }
        return try await withUnsafeThrowingContinuation { continuation in
            actor.shard.executor.perform { [actor] in
                start(OpenOperation(continuation, of: actor, lost: CancellationError()))
            }
        }
    }

    @concurrent func waitForCommit() async throws {
        try await onShard { [actor] (call: OpenOperation<Void>) in
            guard !actor.lifecycle.isLost, !actor.commit.isDiscarded else { return call.failAtEpochEnd() }
            actor.whenCommitted { call.resume(.success(())) }
        }
    }

    /// The end of an action cancels its task, and thereby this wait.
    @concurrent func wait(_ request: ActionWaitRequest) async throws -> Bool {
        var ownedRequest: ActionWaitRequest = request
        ownedRequest.isMet = { self.owningTraps(request.isMet) }
        ownedRequest.commit = request.commit.map(turnOwningTraps)
        let wait = ActionConditions.Wait(ownedRequest, of: action)
        return try await withTaskCancellationHandler {
            try await onShard { [self] (call: OpenOperation<Bool>) in
                actor.whenOutsideTurn { self.begin(wait, resuming: call) }
            }
        } onCancel: { [actor] in
            actor.shard.executor.perform { actor.parts.actions.makeConditions().cancel(wait) }
        }
    }

    private func begin(_ wait: ActionConditions.Wait, resuming call: OpenOperation<Bool>) {
        do {
            try actor.parts.actions.begin(wait, actor, call.resume)
        } catch {
            call.resume(.failure(error))
        }
    }

    @concurrent func runTurn(_ name: String?, _ body: @escaping ActionTurnBody) async throws -> any Sendable {
        let turn: ActionTurnBody = turnOwningTraps(body)
        return try await onShard { [actor, action] (call: OpenOperation<any Sendable>) in
            actor.whenOutsideTurn { actor.parts.actions.runTurn(name, of: action, turn, actor, call.resume) }
        }
    }

    @concurrent func didRespond(status: Int, headers: [RawHeader], body: [UInt8]?) async throws {
        let response: RecordedResponse? = body.map {
            RecordedResponse(status: status, headers: headers, body: $0)
        }
        try await onShard { [actor, action] (call: OpenOperation<Void>) in
            actor.whenOutsideTurn {
                actor.parts.streaming.didRespond(with: response, action, actor)
                call.succeed()
            }
        }
    }

    @concurrent func yield(_ part: ReplyPart) async throws {
        try await onShard { [actor, action] (call: OpenOperation<Void>) in
            actor.whenOutsideTurn { actor.parts.streaming.yield(part, of: action, actor, call.resume) }
        }
    }

    @concurrent func rows(_ sql: SQL) async throws -> [SQLRow] {
        try await onShard { [actor, action] call in
            actor.whenOutsideTurn { actor.parts.actions.read(sql, for: action, actor, call.resume) }
        }
    }

    @concurrent func perform(_ request: BlobRequest, at address: ActorAddress?) async throws -> Payload {
        try await onShard { [self] (call: OpenOperation<Payload>) in
            actor.whenOutsideTurn { [self] in
                // Allow aborting an upload after the action has ended, because the upload's failure may have
                // ended the action.
                let isAbort =
                    switch request {
                    case .abort: true
                    default: false
                    }
                do {
                    if !isAbort { try actor.parts.actions.requireActor(for: action) }
                } catch {
                    call.resume(.failure(error))
                    return
                }
                BlobService.perform(withStableID(request), at: address, for: actor, call)
            }
        }
    }

    /// Derives a blob write's fingerprint from the action's idempotency key, so that a retried action reuses
    /// the stored blob.
    private func withStableID(_ request: BlobRequest) -> BlobRequest {
        assert(actor.shard.isOnShard)
        guard case .write(var write) = request else { return request }
        write.origin = .trusted
        if let hash = write.fingerprint.take(), write.isLast, action.identity != nil {
            blobCounts[hash, default: 0] += 1
            write.fingerprint = XXH64.hash(
                Array("\(idempotencyKey) \(blobCounts[hash] ?? 0)".utf8), seed: hash)
        }
        return .write(write)
    }

    func readStream(_ request: StreamRequest) -> () async throws -> Payload? {
        let reader = LocalStreamReader(request, of: actor.address) { [actor] request, reply in
            actor.shard.executor.perform { actor.shard.sendRequest(request, reply) }
        }
        return { try await reader.next() }
    }

    @concurrent func call(_ outgoing: OutgoingCall, within timeout: Duration?) async throws -> [UInt8]? {
        let reply: ActorReply = try await onShard { [actor, action] call in
            actor.whenOutsideTurn {
                NestedCall(outgoing, within: timeout, by: action, of: actor, resuming: call).start()
            }
        }
        if case .timedOut = reply { return nil }
        guard case .output(let output) = reply else { throw ActorError.internalError }
        return output.bytes
    }

    @concurrent func search(_ search: ActorSearch) async throws -> SearchResult {
        try await actor.shard.search(search)
    }

    // MARK: User code

    var blamedActor: any UserCode { actor }
    var exitMark: ExitMark { actor.exitMark }

    func enqueue(_ job: consuming ExecutorJob) { actor.shard.executor.enqueue(UnownedJob(job), of: self) }

    func describe(isTurn: Bool) -> String { "the action \"\(action.name)\" of \(actor.address)" }

    /// Limits how long streaming code may block without suspending. Other actions have an overall timeout
    /// instead.
    func blockingTimeLimit(isTurn: Bool) -> Duration? {
        action.stream == nil ? nil : actor.kind.options.actionTimeout
    }

    func didTrap() { hasTrapped = true }

    /// Runs code of this action that executes as a turn of its actor, so that a trap fails this action.
    private func owningTraps<Value>(_ body: () throws -> Value) rethrows -> Value {
        ownsTurn.store(true, ordering: .releasing)
        defer { ownsTurn.store(false, ordering: .releasing) }
        return try body()
    }

    private func turnOwningTraps(_ body: @escaping ActionTurnBody) -> ActionTurnBody {
        { now in try self.owningTraps { try body(now) } }
    }

    /// Returns the action whose code was running in the turn that has just lost its thread, if any.
    static func owningLostTurn(of actor: LiveActor) -> ActionExecution? {
        let executions: [ActionExecution] = actor.parts.runningActions.compactMap {
            $0.task as? ActionExecution
        }
        return executions.first { $0.ownsTurn.load(ordering: .acquiring) }
    }

    /// Fails the action with `actor.code_trapped`, unless it has ended.
    func failAsTrapped() {
        if !action.hasEnded { owner.fail(action, .codeTrapped, actor) }
    }

    func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {
        assert(actor.shard.isOnShard)
        let reason = "\(describe(isTurn: isTurn)) \(loss.description)"
        actor.logger.critical("\(reason)")
        // Count a trap toward quarantine even if the action timed out while the trap was being symbolized.
        guard !action.hasEnded || loss.isTrap else { return }
        actor.whenOutsideTurn {
            self.failAsTrapped()
            self.actor.faults.addStrike(reason)
        }
    }
}
