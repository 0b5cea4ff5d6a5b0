import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A named kind of work that worker processes perform, in any language.
///
/// ```swift
/// // In the actor's type:
/// let transcode = RemoteTask<Blob, Blob>("transcode")
///
/// // In `run`:
/// let movie = try await workflow.step("encode", on: transcode, input: file, retry: .upTo(3))
/// ```
///
/// Workers receive the input and return the output as JSON. Use ``NoOutput`` for a task without a result. If
/// you change a type incompatibly, also change the task's name. `apus types` generates types for the tasks
/// that are stored instance properties of a kind.
public struct RemoteTask<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The name under which workers register the task.
    public let name: String
    fileprivate var queue: StepLimit

    /// Describes a task.
    /// - Parameter name: 1 to 100 letters, digits, periods, underscores or hyphens. A step with an invalid
    ///   name fails without an attempt.
    public init(_ name: String) {
        self.name = name
        queue = StepLimit(task: name)
    }

    /// Starts the step before all waiting steps of this task with a lower priority. The default is 0.
    public func priority(_ priority: Int) -> Self {
        var task: Self = self
        task.queue = queue.priority(priority)
        return task
    }

    /// Shares the workers equally between fairness keys, so that one key's backlog does not block the others.
    /// - Parameter key: At most 128 bytes of UTF-8, such as a tenant's name.
    public func fairness(key: String) -> Self {
        var task: Self = self
        task.queue = queue.fairness(key: key)
        return task
    }
}

/// The type-erased description of a remote step. It is a class to keep `StepRequest` small.
package final class RemoteJob: Sendable {
    /// Runs a task in the node instead of on a worker. It receives and returns JSON.
    package typealias Replacement = @Sendable ([UInt8], StepAttempt) async throws -> [UInt8]
    /// A progress stream, and a function that validates and normalizes the JSON of one of its values.
    package typealias Progress = (settings: StreamSettings, normalize: @Sendable ([UInt8]) throws -> [UInt8])

    package let task: String
    /// The task's queue, combined with the step's own limits.
    package let queue: StepLimit
    package let encodeInput: @Sendable () throws -> [UInt8]
    /// Hashes the result of `encodeInput`. Equal inputs have equal hashes in every process.
    package let hashInput: @Sendable ([UInt8]) -> UInt64
    package let decodeOutput: @Sendable ([UInt8]) throws -> RecordedValue
    package let progress: Progress?
    /// Whether recorded JSON is equal to the input, even if it is encoded differently.
    package let matchesInput: @Sendable ([UInt8]) -> Bool

    init<Input, Output>(
        _ task: RemoteTask<Input, Output>, _ input: Input, _ progress: Progress?, _ limit: StepLimit?
    ) {
        self.task = task.name
        queue = limit.map(task.queue.restricted) ?? task.queue
        self.progress = progress
        encodeInput = { try StepInput.encode(input) }
        matchesInput = { (try? StepInput(input).matches($0)) == true }
        hashInput = { json in
            // Sets and some dictionaries encode as arrays in an arbitrary order, which `ValueTree` sorts.
            guard json.contains(UInt8(ascii: "[")) else { return XXH64.hash(json) }
            let tree = try? ValueTree(encoded: json, by: Input.self)
            return XXH64.hash(tree?.content ?? json)
        }
        decodeOutput = { try RecordedValue(encoding: PayloadCoding.decodeInput(Output.self, from: $0)) }
    }
}

extension Workflow {
    /// Performs a step on a worker, retries it on failure, and records its result.
    ///
    /// The step waits until a worker of the task has a free slot. The job continues while the actor
    /// hibernates or moves. If the worker dies, another worker resumes the job from its last checkpoint
    /// without using a retry, so the job's effects occur at least once.
    ///
    /// `input` can have 512 KiB of JSON, and the worker can read its blobs. All jobs of the same task receive
    /// the input of the first one. The step takes its slot in `limit` before it waits for a worker. `timeout`
    /// limits the time without progress. The values that the worker emits are appended to the stream
    /// `progress`. `retryIf` receives the type name of the handler's error, and comes last so that a trailing
    /// closure is `commit`.
    /// - Throws: ``StepFailure`` when no retries remain.
    @discardableResult
    public mutating func step<Input, Output, Value>(
        _ name: String, formerly: String? = nil, on task: RemoteTask<Input, Output>, input: Input,
        progress: DurableStream<Value>? = DurableStream<NoOutput>?.none, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, timeout: Duration? = nil,
        commit: (@Sendable (inout Turn<Definition>, Output) throws -> Void)? = nil,
        retryIf: (@Sendable (String) -> Bool)? = nil
    ) async throws -> Output {
        let job = RemoteJob(task, input, progress?.jobProgress, limit)
        let attempts: RemoteJob.Attempts = job.attempts(in: driver, retryIf: retryIf)
        let request = StepRequest(
            name: name, scope: scope, retry: retry, retryIf: attempts.allowsRetry, timeout: timeout,
            ephemeral: false, effect: attempts.effect, commit: commit.map { erasure.commit($0, of: name) },
            limit: limit, formerName: formerly, job: attempts.job, remoteInput: job.encodeInput,
            result: Output.self)
        return try recordReader(for: name).value(of: try await driver.step(request), as: Output.self)
    }
}

extension DurableStream {
    /// This stream as the destination of a job's values, which are decoded and encoded again.
    var jobProgress: RemoteJob.Progress {
        (settings, { try PayloadCoding.encode(PayloadCoding.decodeInput(Value.self, from: $0)) })
    }
}

extension RemoteJob {
    /// The parts of a `StepRequest` that determine where its attempts run.
    struct Attempts {
        /// Nil if a test has replaced the task.
        let job: RemoteJob?
        let effect: @Sendable () async throws -> RecordedValue
        let allowsRetry: @Sendable (any Error) -> Bool
    }

    func attempts(in driver: any RunDriver, retryIf: (@Sendable (String) -> Bool)?) -> Attempts {
        // A test can replace the task with a closure. The step is then local, and runs `effect`.
        let replacement: RemoteJob.Replacement? = queue.task.flatMap(driver.replacement)
        let effect: @Sendable () async throws -> RecordedValue = { [self] in
            guard let replacement else { throw Unretryable("a remote step runs only on workers") }
            return try await perform(replacement)
        }
        let allowsRetry: @Sendable (any Error) -> Bool = { error in
            guard let retryIf else { return true }
            // A worker's error arrives as a `StepFailure`, and a replacement's as a `WorkerFailure`.
            return retryIf((error as? StepFailure)?.type ?? FailureRecord(describing: error).type)
        }
        return Attempts(job: replacement == nil ? self : nil, effect: effect, allowsRetry: allowsRetry)
    }

    /// Runs an attempt in a test's closure. Each failure is the same as with a Swift worker.
    private func perform(_ replacement: Replacement) async throws -> RecordedValue {
        let input: [UInt8]
        do {
            input = try encodeInput()
        } catch {
            throw WorkerFailure(.invalidJobInput(error), retryAdvice: .never)
        }
        let output: [UInt8]
        do {
            output = try await replacement(input, .requiredCurrent)
        } catch {
            throw WorkerFailure(error)
        }
        do {
            return try decodeOutput(output)
        } catch {
            let reason: String = (error as? ActorError)?.message ?? "\(error)"
            throw WorkerFailure(.invalidJobOutput(reason), retryAdvice: .byPolicy)
        }
    }
}
