import ApusBase

/// How long a kind keeps finished runs and idle actors before it deletes them.
///
/// ```swift
/// struct Order: DurableActor {
///     let retention = RetentionPolicy(completed: .days(7), failed: .days(90), cancelled: .days(7))
/// }
/// ```
///
/// By default, each period starts at the end of the run or at the actor's last request, whichever is later.
/// An expired actor is destroyed: `onDestroy` is called, and its state, history and database are deleted. To
/// exempt one actor, call ``Turn/keep()``.
public struct RetentionPolicy: Hashable, Sendable {
    /// The event that starts the retention period of a finished run.
    public enum Start: Sendable {
        /// The end of the run or the actor's last request, whichever is later.
        case lastUse
        /// The end of the run. Later requests do not extend the period.
        case endOfRun
    }

    /// The period for actors whose run has completed.
    public var completed: Duration?
    /// The period for actors whose run has failed.
    public var failed: Duration?
    /// The period for actors whose run was cancelled.
    public var cancelled: Duration?
    /// The period for all other actors that have no pending work: actors without a workflow, runs that wait
    /// only for a message without a timeout, and finished runs whose outcome has no period of its own.
    public var idle: Duration?
    /// The time from which the `completed`, `failed` and `cancelled` periods count. The `idle` period always
    /// counts from the last use.
    public var start: Start
    /// Whether `idle` also deletes a chat in which a tool call awaits approval.
    public var deletesAwaitingApproval: Bool

    /// Creates a policy. Each period must be at least one second; `nil` sets no limit.
    public init(
        completed: Duration? = nil, failed: Duration? = nil, cancelled: Duration? = nil,
        idle: Duration? = nil,
        from start: Start = .lastUse, deletesAwaitingApproval: Bool = false
    ) {
        self.start = start
        self.deletesAwaitingApproval = deletesAwaitingApproval
        self.completed = completed
        self.failed = failed
        self.cancelled = cancelled
        self.idle = idle
    }

    /// Keeps every actor until it is destroyed explicitly. This is the default.
    public static let forever = RetentionPolicy()

    /// The shortest of the periods; nil if the policy deletes nothing.
    package var shortestPeriod: Duration? { [completed, failed, cancelled, idle].compactMap { $0 }.min() }

    func validate(kind: String) throws(SetupError) {
        guard let period = shortestPeriod, period < .seconds(1) else { return }
        throw SetupError(
            "\(kind): a retention period must be at least one second, not \(period); use nil to keep actors")
    }
}
