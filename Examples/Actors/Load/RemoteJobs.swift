import Apus
import ApusBase

/// Runs remote steps of any task with any JSON, for the tests of workers.
struct RemoteJobs: DurableActor {
    struct Input: Codable, Sendable {
        var task: String
        /// The task of every second step; `task` if nil.
        var alternateTask: String?
        var input: JSONValue?
        var steps: Int?
        var parallel: Bool?
        /// The number of retries; unlimited if nil.
        var retries: Int?
        var timeoutMs: Int?
        var priority: Int?
        var fairnessKey: String?
    }

    struct State: DurableState {
        /// The number of `commit:` turns, which must equal the number of completed steps.
        var commits: Int = 0
        var failure: Failure?
    }

    struct Failure: Codable, Hashable, Sendable {
        var type: String
        var message: String
        var attempts: Int
        var timedOut: Bool
    }

    private static let progress: DurableStream<JSONValue> = DurableStream("progress")

    func run(_ workflow: inout Workflow<Self>) async throws -> JSONValue {
        let input = try workflow.requiredInput
        let numbers: [Int] = Array(0..<max(1, input.steps ?? 1))
        guard input.parallel != true else {
            let outputs: [JSONValue] = try await workflow.forEach("jobs", over: numbers) { branch, number in
                try await Self.perform(number, input, &branch)
            }
            return outputs.last ?? .null
        }
        var output: JSONValue = .null
        for number in numbers { output = try await Self.perform(number, input, &workflow) }
        return output
    }

    private static func perform(
        _ number: Int, _ input: Input, _ workflow: inout Workflow<Self>
    ) async throws -> JSONValue {
        let alternateTask: String = input.alternateTask ?? input.task
        let name: String = number.isMultiple(of: 2) ? input.task : alternateTask
        let task: RemoteTask<JSONValue, JSONValue> = RemoteTask(name)
            .priority(input.priority ?? 0).fairness(key: input.fairnessKey ?? "")
        do {
            return try await workflow.step(
                "job-\(number)", on: task, input: input.input ?? .null, progress: progress,
                retry: RetryPolicy(
                    retries: input.retries, initial: .milliseconds(50), factor: 1, retryOnTimeout: true),
                timeout: input.timeoutMs.map { .milliseconds($0) },
                commit: { turn, _ in turn.state.commits += 1 })
        } catch let error as StepFailure {
            let failure = Failure(
                type: error.type, message: error.message, attempts: error.attempts, timedOut: error.timedOut)
            try await workflow.turn("record-failure") { $0.state.failure = failure }
            throw error
        }
    }
}

/// Stores the blobs that tests pass to remote steps.
struct RemoteFiles: DurableActor {
    let options: ActorOptions = ActorOptions(uploadBytesMax: 1 << 30)
}
