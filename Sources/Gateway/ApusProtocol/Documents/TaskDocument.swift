/// The backlog and the workers of a remote task, from `GET /tasks/{name}`.
package struct TaskDocument: WireDocument {
    package var name: String = ""
    /// The steps that no worker has started, including those that are offered to one.
    package var waiting: Int = 0
    package var running: Int = 0
    package var oldestWaitSeconds: Double = 0
    /// The total slots of the connected workers.
    package var slots: Int = 0
    package var workers: [Worker] = []
    package init() {}

    package struct Worker: WireDocument {
        package var name: String = ""
        package var slots: Int = 0
        package var running: Int = 0
        /// Present if the worker has failed several different steps since its last success.
        package var consecutiveFailures: Int?
        package init() {}
    }

    package struct Page: WireDocument {
        package var tasks: [TaskDocument] = []
        package var more: Bool = false
        package init() {}
    }
}

/// A value of a worker's `work` stream.
package struct WorkEvent: WireDocument {
    /// `offer` or `cancel`.
    package var type: String = ""
    package var lease: String = ""
    /// The kind and key of the actor that receives the job's requests.
    package var kind: String?
    package var key: [String]?
    /// For `cancel`: `cancelled`, `timedOut` or `workerLost`.
    package var reason: String?
    /// For `offer`: whether the job's `finish` may ask for the run's next job.
    package var next: Bool?
    package init() {}
}
