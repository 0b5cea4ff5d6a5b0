import ApusActorCore
import ApusBase
import ApusProtocol
import Logging
import Synchronization

/// The host operations that an attempt can call from any thread. Calls for an attempt that has ended are
/// ignored.
package protocol AttemptControl: AnyObject, Sendable {
    /// Whether the step's retry policy forbids a second attempt.
    var isSingleAttempt: Bool { get }
    func heartbeat(attempt: Int)
    func logger(for attempt: StepAttempt) -> Logger
    func delayHandover(upTo limit: Duration, attempt: Int)
    func pauseLimit(for delay: Duration, attempt: Int)
    /// Appends JSON to a stream. Throws if the attempt has ended.
    @concurrent func emit(_ value: [UInt8], to stream: StreamSettings, attempt: Int) async throws
    /// Sends a blob request to the actor at `address`. If `address` is nil, uses the step's own actor.
    @concurrent func perform(
        _ request: BlobRequest, at address: ActorAddress?, attempt: Int
    ) async throws -> Payload
}

extension StepAttempt {
    /// The maximum delay that `delayHandover(upTo:)` can request.
    public static let handoverDelayMax = Duration.seconds(120)

    /// A logger whose lines appear beside the step in its history, and in the node's log with the actor, the
    /// step and the attempt.
    ///
    /// ```swift
    /// try await workflow.step("charge") { attempt in
    ///     attempt.logger.info("calling the provider", metadata: ["order": "\(id)"])
    /// }
    /// ```
    ///
    /// The history keeps the step's last 50 lines of the level `info` and above, up to 4 KiB. They are stored
    /// with the attempt's outcome, and reading them needs the scope `read`.
    public var logger: Logger { control?.logger(for: self) ?? Logger(label: "apus") }

    /// Restarts the step's timeout, which then limits the time without progress instead of the whole attempt.
    ///
    /// ```swift
    /// try await workflow.step("export", timeout: .seconds(30)) { attempt in
    ///     for page in pages {
    ///         try await upload(page)
    ///         attempt.heartbeat()
    ///     }
    /// }
    /// ```
    ///
    /// A heartbeat is not stored, and is cheap enough to send for each token of a stream.
    public func heartbeat() { control?.heartbeat(attempt: number) }

    /// Extends the time that this attempt has to finish when the actor moves or its node stops gracefully.
    /// The default is five seconds.
    ///
    /// Use this method for attempts that are expensive to repeat. While the node waits, it starts no other
    /// steps in the same partition, and no new asynchronous actions.
    /// - Parameter limit: The time from the start of the handover, up to ``handoverDelayMax``.
    public func delayHandover(upTo limit: Duration) {
        let allowed: Duration = Self.allowHandoverDelay(limit)
        control?.delayHandover(upTo: allowed, attempt: number)
    }

    /// Extends the process's deadline for a graceful stop, and returns the permitted part of `limit`.
    @discardableResult
    package static func allowHandoverDelay(_ limit: Duration) -> Duration {
        let allowed: Duration = min(max(limit, .zero), handoverDelayMax)
        longestDelaySeconds.max(UInt32(allowed.components.seconds), ordering: .relaxed)
        return allowed
    }

    /// Pauses all steps that share this step's ``StepLimit``, starting when this attempt ends.
    ///
    /// An error with a retry delay, such as ``RetryAfter``, does this automatically. Call this method if a
    /// successful response reports that a quota is exhausted. It has no effect on a step without a limit.
    public func pauseLimit(for delay: Duration) { control?.pauseLimit(for: delay, attempt: number) }

    private static let longestDelaySeconds = Atomic<UInt32>(0)

    /// The longest delay that any step attempt or action with changes in this process has needed. The
    /// value is atomic, so a signal handler can read it even if the shard threads are blocked.
    package static var longestHandoverDelaySeconds: UInt32 { longestDelaySeconds.load(ordering: .relaxed) }
}
