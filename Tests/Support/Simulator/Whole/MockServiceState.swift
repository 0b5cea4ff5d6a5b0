import Apus
import ApusBase

/// One process's interface to the mock service. It buffers calls until the simulation collects them.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class MockServicePort: @unchecked Sendable {
    struct Call {
        /// The step's idempotency key.
        var key: String
        var attempt: Int
        /// The actor that runs the step.
        var actorKey: ActorKey
        var continuation: UnsafeContinuation<Int, any Error>
    }

    struct ObservedStepResult {
        var job: Int
        var step: String
        var value: Int
    }

    let machine: Int
    let process: Int
    private(set) var calls: [Call] = []
    private(set) var observedResults: [ObservedStepResult] = []
    private var isClosed = false

    init(machine: Int, process: Int) {
        self.machine = machine
        self.process = process
    }

    /// Calls the mock service from the current step, and suspends until the simulation delivers the response.
    func call(for errand: ActorKey) async throws -> Int {
        guard let attempt = StepAttempt.current, !isClosed else { throw MockServiceError.gone }
        return try await withUnsafeThrowingContinuation { continuation in
            // Check `isClosed` again, because the process may have stopped since the first check.
            guard !isClosed else { return continuation.resume(throwing: MockServiceError.gone) }
            calls.append(
                Call(
                    key: attempt.idempotencyKey, attempt: attempt.number, actorKey: errand,
                    continuation: continuation))
        }
    }

    /// Records a step result that the workflow observed, either live or on replay.
    func recordResult(_ value: Int, as step: String, of job: Int) {
        if !isClosed { observedResults.append(ObservedStepResult(job: job, step: step, value: value)) }
    }

    var hasPendingEvents: Bool { !calls.isEmpty || !observedResults.isEmpty }

    func take() -> (calls: [Call], observedResults: [ObservedStepResult]) {
        defer { (calls, observedResults) = ([], []) }
        return (calls, observedResults)
    }

    /// Fails the buffered calls when the process stops.
    func close() {
        isClosed = true
        for call in calls { call.continuation.resume(throwing: MockServiceError.gone) }
        (calls, observedResults) = ([], [])
    }
}

enum MockServiceError: Error { case refused, gone }

/// The state of the mock service that steps call. Its responses may be late, fail or get lost.
struct MockServiceState {
    struct PendingCall {
        var call: MockServicePort.Call
        var machine: Int
        var process: Int
    }

    /// The calls that await a response, by call number.
    var pendingCalls: [Int: PendingCall] = [:]
    private(set) var nextCall = 1
    /// The result that the workflow observed for each step of each job.
    private var observedResults: [String: Int] = [:]
    /// The total number of calls. `lateCallCount` counts the unavoidable calls from deposed owners (D41).
    private(set) var callCount = 0
    var lateCallCount = 0

    mutating func begin(_ call: MockServicePort.Call, machine: Int, process: Int) -> Int {
        callCount += 1
        pendingCalls[nextCall] = PendingCall(call: call, machine: machine, process: process)
        defer { nextCall += 1 }
        return nextCall
    }

    /// Records a step result. Returns a violation if it differs from an earlier observation.
    mutating func record(_ observedResult: MockServicePort.ObservedStepResult) -> String? {
        let name = "step \(observedResult.step) of job \(observedResult.job)"
        if let known = observedResults[name], known != observedResult.value {
            return "I16: \(name) returned \(known) to the run's code, and later \(observedResult.value)"
        }
        observedResults[name] = observedResult.value
        return nil
    }

    /// Fails the pending calls of a stopped process.
    mutating func failCalls(machine: Int, process: Int) {
        for (id, call) in pendingCalls.sorted(by: { $0.key < $1.key })
        where call.machine == machine && call.process == process {
            pendingCalls[id] = nil
            call.call.continuation.resume(throwing: MockServiceError.gone)
        }
    }
}
