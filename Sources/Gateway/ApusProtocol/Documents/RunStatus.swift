/// The status of a run. A newer node can report other values than the ones declared here.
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
    /// The run waits for a message, another actor or a limit.
    public static let waiting: RunStatus = RunStatus(rawValue: "waiting")
    /// The run waits for the next attempt of a step.
    public static let retrying: RunStatus = RunStatus(rawValue: "retrying")
    /// The run is compensating its steps.
    public static let rollingBack: RunStatus = RunStatus(rawValue: "rollingBack")
    /// An operator has paused the run.
    public static let paused: RunStatus = RunStatus(rawValue: "paused")
    /// The run cannot continue with the deployed code.
    public static let stalled: RunStatus = RunStatus(rawValue: "stalled")
    /// The run has returned.
    public static let completed: RunStatus = RunStatus(rawValue: "completed")
    /// The run has thrown an error.
    public static let failed: RunStatus = RunStatus(rawValue: "failed")
    /// The run was cancelled.
    public static let cancelled: RunStatus = RunStatus(rawValue: "cancelled")
    /// The actor's code trapped or blocked a thread too often.
    public static let quarantined: RunStatus = RunStatus(rawValue: "quarantined")
    /// None of the actor's code runs until an operator releases it.
    public static let parked: RunStatus = RunStatus(rawValue: "parked")
}

extension ActorFilter {
    /// Creates a filter that selects runs with any of the given statuses.
    public init(status: RunStatus, _ others: RunStatus...) {
        self.init(statuses: Set(([status] + others).map(\.rawValue)))
    }
}
