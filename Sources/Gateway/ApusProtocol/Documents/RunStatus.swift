/// The status of a workflow run. Nodes of later releases can report statuses that are not declared here.
public struct RunStatus: RawRepresentable, Codable, Hashable, Sendable {
    /// The name of the status in the protocol and in filters.
    public let rawValue: String

    /// Creates a status from its name.
    public init(rawValue: String) { self.rawValue = rawValue }

    /// The run has not started.
    public static let pending: RunStatus = RunStatus(rawValue: "pending")
    /// The run is executing code or a step.
    public static let running: RunStatus = RunStatus(rawValue: "running")
    /// The run is sleeping until a deadline.
    public static let sleeping: RunStatus = RunStatus(rawValue: "sleeping")
    /// The run is waiting for a message, another actor or a flow control limit.
    public static let waiting: RunStatus = RunStatus(rawValue: "waiting")
    /// A step has failed, and the run is waiting to retry it.
    public static let retrying: RunStatus = RunStatus(rawValue: "retrying")
    /// The run is compensating its steps.
    public static let rollingBack: RunStatus = RunStatus(rawValue: "rollingBack")
    /// An operator has paused the run.
    public static let paused: RunStatus = RunStatus(rawValue: "paused")
    /// The run cannot continue with the deployed code.
    public static let stalled: RunStatus = RunStatus(rawValue: "stalled")
    /// The run finished successfully.
    public static let completed: RunStatus = RunStatus(rawValue: "completed")
    /// The run has thrown an error.
    public static let failed: RunStatus = RunStatus(rawValue: "failed")
    /// The run was cancelled.
    public static let cancelled: RunStatus = RunStatus(rawValue: "cancelled")
    /// The node has stopped running the actor, because its code repeatedly trapped or blocked a thread.
    public static let quarantined: RunStatus = RunStatus(rawValue: "quarantined")
    /// An operator or a restore has suspended the actor. Its code does not run until an operator releases it.
    public static let parked: RunStatus = RunStatus(rawValue: "parked")
}

extension ActorFilter {
    /// Creates a filter that selects runs with any of the given statuses.
    public init(status: RunStatus, _ others: RunStatus...) {
        self.init(statuses: Set(([status] + others).map(\.rawValue)))
    }
}
