import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The outcome of work that a message can stop.
public enum WorkOutcome<Value: Sendable, Stop: Sendable>: Sendable {
    /// The work returned this value.
    case finished(Value)
    /// A message with this body stopped the work.
    case stopped(Stop)
}

extension WorkOutcome: Equatable where Value: Equatable, Stop: Equatable {}

extension Workflow {
    /// Runs work until it returns, throws, or is stopped by a message.
    ///
    /// ```swift
    /// let prompt = try await workflow.next("prompt", from: \.prompts)
    /// let outcome = try await workflow.run("answer", until: \.stop, after: prompt.number) { work in
    ///     try await work.step("model") { try await complete(prompt.body) }
    /// }
    /// ```
    ///
    /// A stop cancels the work. Its finished operations stay in effect, and its unfinished inner scopes are
    /// compensated. Once the sender of the stop has received its acknowledgement, the work starts no further
    /// step, turn or call, even after a crash. Work that throws is compensated as a whole.
    ///
    /// Stop messages that were queued before the message `number` are discarded. `isStop` selects the
    /// messages that stop this work; the others stay in `queue`.
    /// - Throws: The ``StepFailure`` or `ActorError` that the work throws. Any other error is thrown as a
    ///   ``StepFailure``, as in a turn. Every replay throws the same error.
    @discardableResult
    public mutating func run<Value: Codable & Sendable, Stop>(
        _ name: String, until queue: KeyPath<Definition.Queues, Queue<Stop>>, after number: UInt64 = 0,
        where isStop: (@Sendable (Stop) -> Bool)? = nil,
        _ work: @escaping @Sendable (inout Workflow<Definition>) async throws -> Value
    ) async throws -> WorkOutcome<Value, Stop> {
        typealias Ending = Branch<Definition, WorkEnd<Value, Stop>>
        let queue = try queueName(queue)
        let filter = MessageFilter(isStop, stopsAfter: number)
        var stopping = Ending("stop") { branch in
            let (_, taken) = try await branch.takeMessages(
                "wait", from: [queue], within: nil, filter)
            return .stopped(try branch.recordReader(for: "wait").read(Stop.self, from: taken[0].body))
        }
        stopping.role = .stop
        let working = WorkEnd<Value, Stop>.branch(work)
        return try await race(name, among: [stopping, working]).outcome(driver: driver)
    }

    /// Runs work that has no result until it returns, throws, or is stopped by a message.
    @_disfavoredOverload @discardableResult
    public mutating func run<Stop>(
        _ name: String, until queue: KeyPath<Definition.Queues, Queue<Stop>>, after number: UInt64 = 0,
        where isStop: (@Sendable (Stop) -> Bool)? = nil,
        _ work: @escaping @Sendable (inout Workflow<Definition>) async throws -> Void
    ) async throws -> WorkOutcome<NoOutput, Stop> {
        try await run(name, until: queue, after: number, where: isStop) { branch in
            try await work(&branch)
            return NoOutput()
        }
    }

    /// Runs work with a time limit, across restarts and hibernation.
    ///
    /// ```swift
    /// try await workflow.withDeadline("booking", in: .minutes(15)) { saga in try await book(&saga) }
    /// ```
    /// If the deadline passes or the work throws, the work is compensated before this method throws.
    /// - Throws: A ``StepFailure`` whose `timedOut` is true at the deadline, or the error of the work as in
    ///   `run(_:until:)`.
    @discardableResult
    public mutating func withDeadline<Value: Codable & Sendable>(
        _ name: String, in duration: Duration,
        _ work: @escaping @Sendable (inout Workflow<Definition>) async throws -> Value
    ) async throws -> Value {
        let timer: Branch<Definition, WorkEnd<Value, NoOutput>> = WorkDeadline.timer(for: duration)
        let end = try await race(name, WorkEnd<Value, NoOutput>.branch(work), timer)
        if case .finished(let value) = try end.outcome(driver: driver) { return value }
        throw WorkDeadline.failure(at: HistoryPath(path.components + [.name(name)]), after: duration)
    }

    /// Runs work that has no result with a time limit.
    @_disfavoredOverload
    public mutating func withDeadline(
        _ name: String, in duration: Duration,
        _ work: @escaping @Sendable (inout Workflow<Definition>) async throws -> Void
    ) async throws {
        try await withDeadline(name, in: duration) { (branch) -> NoOutput in
            try await work(&branch)
            return NoOutput()
        }
    }
}

/// The timer branch of `Workflow.withDeadline`, and the error when that branch wins.
private enum WorkDeadline {
    static func timer<Definition: DurableActor, Value: Codable & Sendable>(
        for duration: Duration
    ) -> Branch<Definition, WorkEnd<Value, NoOutput>> {
        var timer = Branch<Definition, WorkEnd<Value, NoOutput>>("timer") { branch in
            try await branch.sleep("deadline", for: duration)
            return .stopped(NoOutput())
        }
        timer.role = .timer
        return timer
    }

    static func failure(at path: HistoryPath, after duration: Duration) -> StepFailure {
        StepFailure(
            step: "\(path)", type: FailureRecord.timedOut, message: "the deadline passed after \(duration)",
            attempts: 1, timedOut: true, history: [], value: nil)
    }
}

/// The recorded outcome of `Workflow.run(_:until:after:where:_:)`. Errors are stored as values, because only
/// a successful branch ends a race, and because a replay must rethrow them with all their details.
private enum WorkEnd<Value: Codable & Sendable, Stop: Codable & Sendable>: Codable, Sendable {
    case finished(Value)
    case stopped(Stop)
    case failed(StoredFailure)
    case rejected(ActorError)

    init(failure error: any Error, at path: HistoryPath, format: FormatVersion) {
        if let error = error as? ActorError, FailureRecord(describing: error).value != nil {
            self = .rejected(error)
        } else if let failure = error as? StepFailure {
            self = .failed(StoredFailure(failure, format: format))
        } else {
            let record = FailureRecord(describing: error)
            let failure = StepFailure(
                step: "\(path)", type: record.type, message: String(record.message.prefix(4_096)),
                attempts: 1,
                timedOut: false, history: [], value: record.value ?? error.recordedCauses?.first)
            self = .failed(StoredFailure(failure, format: format))
        }
    }

    static func branch<Definition>(
        _ work: @escaping @Sendable (inout Workflow<Definition>) async throws -> Value
    ) -> Branch<Definition, WorkEnd> {
        var body = Branch<Definition, WorkEnd>("work") { branch in
            do {
                let end = WorkEnd.finished(try await work(&branch))
                // Catch encoding errors now: if this branch failed, the race would still await a stop.
                _ = try RecordedValue(encoding: end)
                return end
            } catch  where !(error is RunClosed) {
                let end = WorkEnd(failure: error, at: branch.path, format: branch.driver.formatVersion)
                throw BodyFailure(recorded: try RecordedValue(encoding: end), cause: error)
            }
        }
        body.role = .body
        return body
    }

    func outcome(driver: any RunDriver) throws -> WorkOutcome<Value, Stop> {
        switch self {
        case .finished(let value): return .finished(value)
        case .stopped(let stop): return .stopped(stop)
        case .failed(let failure): throw failure.stepFailure(reportFinding: driver.reportFinding)
        case .rejected(let error): throw error
        }
    }
}

/// The stored form of a `StepFailure`.
private struct StoredFailure: Codable {
    var step: String
    var type: String
    var message: String
    var attempts: Int
    var timedOut: Bool
    var history: [String]
    var errorType: String?
    var errorJSON: String?
    /// If absent, the outcome is unknown exactly after a timeout.
    var isOutcomeUnknown: Bool?

    init(_ failure: StepFailure, format: FormatVersion) {
        step = failure.step
        type = failure.type
        message = failure.message
        attempts = failure.attempts
        timedOut = failure.timedOut
        history = failure.history
        // The deploy check of release 0.11 reports this member as unread. While a return to that release is
        // possible, omit the member unless a possible effect would be forgotten.
        let hasUnimpliedEffect: Bool = failure.isOutcomeUnknown && !failure.timedOut
        if format.supports(.unknownOutcomes) || hasUnimpliedEffect {
            isOutcomeUnknown = failure.isOutcomeUnknown
        }
        errorType = failure.value?.type
        errorJSON = failure.value.map { String(decoding: $0.json, as: UTF8.self) }
    }

    func stepFailure(reportFinding: (@Sendable (DeployFinding) -> Void)?) -> StepFailure {
        var failure = StepFailure(
            step: step, type: type, message: message, attempts: attempts, timedOut: timedOut,
            history: history,
            value: errorJSON.map { ErrorValue(type: errorType ?? "", json: Array($0.utf8)) },
            reportFinding: reportFinding)
        failure.isOutcomeUnknown = isOutcomeUnknown ?? timedOut
        return failure
    }
}
