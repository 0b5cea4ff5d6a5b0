import Apus

/// Processes the jobs in its queue, one at a time and indefinitely.
public struct Worker: DurableActor {
    public struct State: DurableState {
        public var processed = 0
        public init() {}
    }
    public struct Job: Codable, Sendable {
        public var url: String
        public init(url: String) { self.url = url }
    }
    public struct Queues: Declarations {
        public let tasks = Queue<Job>()
        public init() {}
    }
    public struct Actions: Declarations {
        public let getState = Query<State> { $0.state }
        public init() {}
    }
    let services: Services

    public func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("task-loop") { loop in
            let job = try await loop.next("wait-task", from: \.tasks)
            try await loop.step("process-task") { [services] in
                _ = try await services.post(job.body.url)
            } commit: { turn in
                turn.state.processed += 1
            }
        }
    }
}
