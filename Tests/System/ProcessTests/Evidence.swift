/// The client responses and mock service calls that a crash test recorded.
struct Evidence: Sendable {
    /// An acknowledged increment or read. `startTime` and `endTime` are positions in a global order of client
    /// events.
    struct CounterReply: Sendable {
        var counter: String
        /// The amount of an increment, or `nil` for a read.
        var delta: Int?
        var total: Int
        var startTime: Int
        var endTime: Int
    }

    /// A step in the final history.
    struct Step: Sendable {
        var path: String
        var key: String
        var status: String
        var attempts: Int
        /// The number of attempts that the step's policy allows.
        var attemptsMax = 4
        /// The number of attempts that a crash or a stop has interrupted. They cost no retry (W13).
        var interruptions = 0
        /// Whether other steps can run concurrently with this one.
        var isInBranch: Bool { path.contains("/") }
    }

    struct Run: Sendable {
        var name: String
        var status: String
        /// The run's steps, in program order.
        var steps: [Step]
        /// The paths of the steps that a complete run has.
        var expectedSteps: [String]
        /// The final value of the checked state property, to compare with `expectedState`.
        var state = ""
        var expectedState = ""
        /// The number of messages left in the actor's queues.
        var queuedMessages = 0
    }

    /// The jobs that were sent to one worker, in order. Each job is identified by the URL path that it
    /// requests.
    struct Jobs: Sendable {
        var worker: String
        var sentPaths: [String]
        var processedCount: Int
        /// The number of attempts allowed for each job, besides the interrupted ones.
        var attemptsMax = 6
        /// The jobs' steps in the final history.
        var steps: [Step] = []
        var queuedMessages = 0
        /// The step that ended the worker's run, if it failed.
        var failedStep: Step?
    }

    /// An entry in the log of the mock services.
    enum Line: Sendable {
        case call(key: String, path: String, status: Int)
        /// A marker written after a client saw the step with this key as completed.
        case seen(key: String)
    }

    var replies: [CounterReply] = []
    /// The final counter values.
    var finalCounts: [String: Int] = [:]
    var runs: [Run] = []
    var jobs: [Jobs] = []
    var lines: [Line] = []
}
