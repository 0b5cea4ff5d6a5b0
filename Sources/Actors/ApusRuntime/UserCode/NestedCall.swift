import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol

/// A call from an asynchronous action to another actor. It has a key of its own, and is resent after every
/// error of a node, so it takes effect once and the action's code never sees an unknown outcome (A11).
///
/// `@unchecked Sendable`: the mutable state is used only on the actor's shard.
final class NestedCall: @unchecked Sendable {
    private static let firstDelay: Duration = .milliseconds(50)
    private static let delayMax: Duration = .seconds(1)

    let action: RunningAction
    private let actor: LiveActor
    private let caller: OpenOperation<ActorReply>
    private var request: ActorRequest
    /// When `within:` elapses.
    private let timeout: Timestamp?
    /// A streaming action has no overall deadline, so each of its calls gets the full action timeout.
    private let streamDeadline: Timestamp
    private var resendTime: Timestamp?
    /// The wait before the next resend. The first one is immediate.
    private var delay: Duration = .zero
    private var hasEnded: Bool = false

    init(
        _ outgoing: OutgoingCall, within timeout: Duration?, by action: RunningAction, of actor: LiveActor,
        resuming caller: OpenOperation<ActorReply>
    ) {
        self.action = action
        self.actor = actor
        self.caller = caller
        self.timeout = timeout.map { actor.now + $0 }
        streamDeadline = actor.now + actor.kind.options.actionTimeout
        request = ActorRequest(
            target: outgoing.target, operation: .action(outgoing.action, input: Payload(outgoing.input)))
        request.actorTrace = action.trace
        if actor.shard.store.formatVersion.supports(.orderedResponses) {
            request.callingActor = actor.address
        }
    }

    var deadline: Timestamp? { [timeout, resendTime].compactMap { $0 }.min() }
    var awaitsResend: Bool { resendTime != nil }

    private var owner: any ActionOwner { actor.parts.owner(of: action) }
    private var limit: Timestamp { action.stream == nil ? action.deadline : streamDeadline }

    private var isQuery: Bool {
        guard case .action(let name, _) = request.operation else { return false }
        return actor.shard.kinds[request.target.kind.name]?.queries.contains(name) == true
    }

    /// Sends the call, once a retry of the calling action can no longer repeat it. Call this between turns.
    func start() {
        guard !actor.lifecycle.isLost, !action.hasEnded else { return caller.failAtEpochEnd() }
        var mark: [TurnOperation] = []
        if !isQuery {
            do {
                mark = try actor.parts.actions.beginCall(by: action, actor)
            } catch {
                caller.resume(.failure(error))
                return
            }
            request.identity = .key(makeKey())
        }
        actor.parts.actions.calls.append(self)
        if timeout != nil { actor.deadlinesChanged() }
        actor.recordIfAny(mark) { self.send() }
    }

    private func makeKey() -> String {
        // A simulated node repeats its random numbers after a restart, but not its position and time.
        let origin: String = "\(actor.address) \(actor.logPosition.rawValue) \(actor.now.rawValue)"
        let number: UInt64 = XXH64.hash(Array(origin.utf8), seed: actor.shard.generator.next())
        return "\(RequestIdentityID.nestedCallKeyPrefix)\(action.outermostStart.rawValue) \(number)"
    }

    private func send() {
        guard !hasEnded else { return }
        let now: Timestamp = actor.now
        request.timeLeftMillis = limit > now ? (limit.rawValue - now.rawValue) / 1_000 : 0
        let executor: ShardExecutor = actor.shard.executor
        actor.shard.sendRequest(request) { result in
            executor.post { self.actor.whenOutsideTurn { self.receive(result) } }
        }
    }

    private func receive(_ result: Result<ActorReply, ActorError>) {
        guard !hasEnded else { return }
        switch result {
        case .failure(let error) where error.isNodeError || error.is(.deadlineExceeded): resendLater()
        // The action's `catch` could reverse work that the called action has completed.
        case .failure(let error) where error.is(.actionInterrupted): owner.fail(action, error, actor)
        case .failure(let error): end(with: .failure(error))
        case .success(let reply): end(with: .success(reply))
        }
    }

    private func resendLater() {
        let wait: Duration = delay
        delay = min(max(wait * 2, Self.firstDelay), Self.delayMax)
        if wait == .zero {
            send()
        } else {
            resendTime = actor.now + wait
            actor.deadlinesChanged()
        }
    }

    func timerFired(at time: Timestamp) {
        guard !hasEnded else { return }
        if let timeout, timeout <= time {
            end(with: .success(.timedOut))
        } else if let due = resendTime, due <= time {
            resendTime = nil
            if action.stream != nil, streamDeadline <= time {
                owner.timeOut(action, actor)
            } else {
                send()
            }
        }
    }

    /// Stops waiting, because the action has ended. The call may still execute.
    func cancel() { end(with: .failure(CancellationError())) }

    private func end(with result: Result<ActorReply, any Error>) {
        hasEnded = true
        actor.parts.actions.calls.removeAll { $0 === self }
        caller.resume(result)
    }
}
