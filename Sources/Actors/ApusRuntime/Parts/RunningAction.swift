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
    /// Cancels an action and fails its requests, without waiting for its code.
    func fail(_ action: RunningAction, _ error: ActorError, _ host: any PartHost)
}

/// An asynchronous action that has started, and the requests that wait for it.
///
/// `@unchecked Sendable`: the mutable state is used only on the actor's shard.
final class RunningAction: @unchecked Sendable {
    let name: String
    /// A sequence number that is unique within this activation of the actor.
    let number: UInt64
    /// The identity for deduplication; nil if a retry of the request cannot be recognized.
    let identity: RequestIdentityID?
    /// When the idempotency key was bound, in microseconds since 1970; nil if no key is bound.
    var keyBoundAt: UInt64?
    let scheduledAt: Timestamp?
    private(set) var deadline: Timestamp
    private let originalDeadline: Timestamp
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
    var progress: ActionProgress = ActionProgress()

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
        // Disable deduplication when a client resumes a streamed reply. The handler then skips earlier turns,
        // so its turns would not match the stored results.
        identity = stream?.position == nil ? request.request.identity?.identityInActor : nil
        scheduledAt = request.scheduledAt
        requests = [request]
    }

    /// A description of the action, for log messages.
    var subject: String { httpRequest == nil ? "action \(name)" : name }
    /// The parent trace context for the action's turns and calls.
    var trace: TraceContext? { span?.trace }
    var hasTurns: Bool { !progress.turns.isEmpty }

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
