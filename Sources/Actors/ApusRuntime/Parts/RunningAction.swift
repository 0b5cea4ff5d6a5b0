import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusTracing

/// The task that executes an asynchronous action.
protocol ActionTask: AnyObject {
    func cancel()
    /// Abandons the task after a timeout, because its code may block a thread permanently.
    func abandon()
}

/// The part that tracks a running action and replies to its requests.
protocol ActionOwner: AnyObject {
    /// Replies to the requests of an action whose code has returned.
    func finish(_ action: RunningAction, _ result: Result<[UInt8], any Error>, _ host: any TurnHost)
    /// Cancels an action and fails its requests, without waiting for its code. Call it between turns.
    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost)
}

/// An asynchronous action that has started, and the requests that wait for it.
///
/// `@unchecked Sendable`: the mutable state is used only on the actor's shard.
final class RunningAction: @unchecked Sendable {
    private static let turnNameBytesMax: Int = 128

    let name: String
    /// A sequence number that is unique within this activation of the actor.
    let number: UInt64
    /// The identity for deduplication; nil if a retry of the request cannot be recognized.
    let identity: RequestIdentityID?
    /// Whether a retry starts the action again even after a change.
    let isIdempotent: Bool
    /// When this action began, or else the outermost action whose nested calls have led to it.
    let outermostStart: Timestamp
    let scheduledAt: Timestamp?
    let isDeclaredFiring: Bool
    private(set) var deadline: Timestamp
    private var originalDeadline: Timestamp
    /// The values of `HostSettings.pauseBaseline` and `PartHost.readWaitTime` at the start.
    private let pauseBaseline: UInt64
    private let readBaseline: Duration
    /// Shows in the `ExitLedger` that the action is in progress.
    var marker: ExitLedger.Marker?
    let caller: RequestContext?
    /// The initial position and credit of a streamed reply, or nil if the reply is not streamed.
    let stream: StreamStart?
    /// The HTTP request if this is an `onRequest` handler, and nil otherwise.
    let httpRequest: RawRequest?
    /// The request that started the action, followed by any retries that arrived while it was running.
    var requests: [ShardRequest]
    var task: (any ActionTask)?
    /// The tracing span of the action's code.
    var span: TraceSpan?
    /// Whether the action has ended. If its code is still running, it can no longer change the actor.
    private(set) var hasEnded = false
    /// The number of turns that the action has committed, and of actions that it has called (A11).
    private(set) var changeCount: Int = 0
    private var lastTurn: String?
    /// Whether `onRequest` has returned, so that only its response remains to be sent.
    var hasResponded: Bool = false
    /// Whether that response is complete, so that no later change may replace it with an interruption.
    var hasCompleteResponse: Bool = false

    init(
        _ name: String, for request: ShardRequest, number: UInt64, stream: StreamStart? = nil,
        _ host: any PartHost
    ) {
        self.name = name
        self.number = number
        self.stream = stream
        deadline = host.now + host.kind.options.actionTimeout
        originalDeadline = deadline
        readBaseline = host.readWaitTime
        pauseBaseline = host.settings.pauseBaseline
        caller = request.request.context
        httpRequest =
            switch request.request.operation {
            case .http(let raw): raw
            default: nil
            }
        // A resumed stream is a new request, whose key may have the outcome of the interrupted one.
        identity = stream?.position == nil ? request.request.identity?.identityInActor : nil
        isIdempotent = httpRequest == nil && host.kind.idempotentActions.contains(name)
        outermostStart = identity?.startOfOutermostAction ?? host.now
        scheduledAt = request.scheduledAt
        isDeclaredFiring = request.isDeclaredFiring
        requests = [request]
    }

    /// A description of the action, for log messages.
    var subject: String { httpRequest == nil ? "action \(name)" : name }
    /// The parent trace context for the action's turns and calls.
    var trace: TraceContext? { span?.trace }
    var isStreamAction: Bool { stream != nil && httpRequest == nil }
    var isResumed: Bool { isStreamAction && stream?.position != nil }
    /// Whether the action has made a change that a retry must not repeat.
    var hasFinalChange: Bool { changeCount > 0 && !isIdempotent }
    /// Whether an interruption would be final, because the action has such a change and has not returned.
    var mustFinish: Bool { hasFinalChange && !hasResponded }

    func countCall() { changeCount += 1 }

    func countTurn(named name: String?) {
        changeCount += 1
        lastTurn = name?.prefix(bytes: Self.turnNameBytesMax)
    }

    func interruption(by cause: ActorError.Code = .actorMoved) -> ActorError {
        .actionInterrupted(subject, by: cause, changeCount: changeCount, lastTurn: lastTurn)
    }

    /// Returns the error for the action's requests when the actor stops with `error`.
    ///
    /// A caller that retries after a node's error keeps that error. Its retry finds out whether the last
    /// change was committed.
    func error(forStopWith error: ActorError) -> ActorError {
        guard mustFinish else { return error }
        let progress: StreamProgress = requests[0].request.stream?.progress ?? .none
        let canRetry: Bool = progress == .resumable || identity != nil && progress != .unresumable
        return error.isNodeError && canRetry ? error : interruption(by: error.typedCode)
    }

    /// Gives the action a full timeout from now on.
    func renewDeadline(_ host: any PartHost) {
        deadline = host.now + host.kind.options.actionTimeout
        originalDeadline = deadline
    }

    /// Returns whether the action has timed out, after extending its deadline by pauses and waits for reads.
    func isOverdue(at time: Timestamp, _ host: any PartHost) -> Bool {
        guard deadline <= time else { return false }
        let paused = host.settings.pausedMicros(since: pauseBaseline)
        let waited = ReadWaits.timeoutExtension(for: host.readWaitTime - readBaseline)
        deadline = originalDeadline + (.microseconds(paused) + waited)
        return deadline <= time
    }

    /// Ends the action and releases its task, which breaks their retain cycle.
    func close(cancelling: Bool) {
        hasEnded = true
        ExitLedger.free(marker.take())
        span.take()?.end(error: cancelling ? "cancelled" : nil)
        if cancelling { task?.cancel() }
        task = nil
    }

    func reply(_ result: Result<ActorReply, ActorError>) { for request in requests { request.reply(result) } }
}

extension RequestIdentityID {
    /// The start of the outermost action if this is the key of a nested call, and otherwise nil.
    var startOfOutermostAction: Timestamp? {
        numbers(after: Self.nestedCallKeyPrefix).map { Timestamp(rawValue: $0.0) }
    }
}

extension ActionOwner {
    func timeOut(_ action: RunningAction, _ host: any PartHost) {
        let task: (any ActionTask)? = action.task
        fail(action, .actionTimedOut(action.name, after: "\(host.kind.options.actionTimeout)"), host)
        task?.abandon()
    }
}
