import Apus

/// Processes the jobs in its queue, one at a time and indefinitely.
struct Worker: DurableActor {
    struct State: DurableState {
        var processed = 0
    }
    struct Job: Codable, Sendable {
        var url: String
    }
    struct Queues: Declarations {
        let tasks = Queue<Job>()
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("task-loop") { loop in
            let job = try await loop.next("wait-task", from: \.tasks)
            try await loop.step("process-task", input: job.body.url) { [services] url in
                _ = try await services.post(url)
            } commit: { turn in
                turn.state.processed += 1
            }
        }
    }
}
