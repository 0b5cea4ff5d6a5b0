import Apus

/// A workflow whose remote and local steps share a limit.
struct Batch: DurableActor {
    struct State: DurableState { var outputs: [Int] = [] }

    static let task: String = "count"
    static let limitKey: String = "shared"
    static let concurrency: Int = 2
    static let jobCount: Int = 2

    func run(_ workflow: inout Workflow<Self>) async throws {
        let limit = StepLimit.concurrency(Self.limitKey, Self.concurrency)
        let retry = RetryPolicy(retries: nil, initial: .milliseconds(20), cap: .milliseconds(400))
        for index in 0..<Self.jobCount {
            try await workflow.step("local \(index)", limit: limit) {}
            try await workflow.step(
                "remote \(index)", on: RemoteTask<Int, Int>(Self.task), input: index,
                limit: index == 0 ? limit : nil, retry: retry, commit: { $0.state.outputs.append($1) })
        }
    }
}
