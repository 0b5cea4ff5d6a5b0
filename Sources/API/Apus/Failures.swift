import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Synchronization

/// The error that a step throws when no retries remain. Every replay throws it again.
public struct StepFailure: Error, Sendable, CustomStringConvertible {
    /// The step's path in its run.
    public var step: String
    /// The type of the last error.
    public var type: String
    /// The message of the last error.
    public var message: String
    /// The number of attempts, including interrupted ones.
    public var attempts: Int
    /// Whether the last attempt timed out.
    public var timedOut: Bool
    /// The messages of the last 20 failed attempts, oldest first.
    public var history: [String]
    /// Whether any attempt may have taken effect.
    package var isOutcomeUnknown: Bool = false
    /// The last error as JSON.
    let value: ErrorValue?
    /// The `errorDescription` of the last error.
    let causeDescription: String?
    /// Reports to the deploy check that is replaying the run. It is nil in normal execution.
    let reportFinding: (@Sendable (DeployFinding) -> Void)?

    /// The last error in its stored form.
    package var record: FailureRecord { FailureRecord(type: type, message: message, value: value) }

    /// Returns the last error if it has this `Codable` type and is at most 16 KiB of JSON.
    ///
    /// `cause(as:)` also finds the error after you move the step into a branch or a child run.
    ///
    /// ```swift
    /// do { try await workflow.step("charge", retry: .never) { try await cards.charge(12) } }
    /// catch let failure as StepFailure {
    ///     guard let declined = failure.error(as: CardDeclined.self) else { throw failure }
    ///     …
    /// }
    /// ```
    public func error<Failure: Error & Codable>(as type: Failure.Type) -> Failure? {
        guard let value, value.decoded(as: ErrorSummary.self) == nil else { return nil }
        let (recorded, asked) = (TypeName(value.type), TypeName(String(reflecting: type)))
        let decode = { try? PayloadCoding.decode(type, from: value.json) }
        if let reportFinding, recorded.path == asked.path {
            reportFinding(
                DeployFinding("the replay requests \(recorded)", .compatible(resolves: "\(recorded)")))
            DeployFinding.findings(in: value.json, as: type, subject: "the recorded error of \"\(step)\"")
                .map(\.inPendingWork).forEach(reportFinding)
        } else if let reportFinding, decode() != nil || !recorded.exists(alsoIn: asked.module) {
            let reason = "a step failed with \(recorded), but the replay does not request that type"
            let advice = "if you renamed, moved or replaced it, call `error(as:)` with both types"
            reportFinding(DeployFinding(reason, .undecided("\(recorded)"), advice: advice))
        }
        return recorded.path == asked.path ? decode() : nil
    }

    package init(
        step: String, type: String, message: String, attempts: Int, timedOut: Bool, history: [String],
        value: ErrorValue? = nil, causeDescription: String? = nil,
        reportFinding: (@Sendable (DeployFinding) -> Void)? = nil
    ) {
        (self.value, self.reportFinding) = (value, reportFinding)
        self.step = step
        self.type = type
        self.message = message
        self.attempts = attempts
        self.timedOut = timedOut
        self.history = history
        self.causeDescription = causeDescription
        // Report a missing type now, because the code may request the error after the end of the replay.
        if reportFinding != nil, value?.type.contains(where: "(<".contains) == false {
            _ = error(as: ActorError.self)
        }
    }

    public var description: String {
        "step \"\(step)\" failed after \(attempts) attempt\(attempts == 1 ? "" : "s"): \(message)"
    }
}

/// The error that a failed join or race throws. Every replay throws it again.
public struct BranchesFailed: Error, Sendable, CustomStringConvertible {
    /// A failed branch.
    public struct Branch: Sendable, Hashable {
        /// The branch's name.
        public var name: String
        /// The type name of the error that the branch threw.
        public var type: String
        /// The error's message.
        public var message: String
    }

    /// The path of the join or race in its run.
    public var operation: String
    /// The failed branches, in declaration order. Cancelled branches are not included.
    public var branches: [Branch]
    /// The `errorDescription` of the last failed branch, with whose message `description` ends.
    var causeDescription: String?
    /// The stored errors of the failed branches.
    var values: [ErrorValue] = []

    public var description: String {
        "\"\(operation)\" failed: "
            + branches.map { "\($0.name) (\($0.message))" }.joined(separator: ", ")
    }
}

/// Specifies whether and when to retry a step that threw an error.
public enum RetryAdvice: Hashable, Sendable {
    /// The step is retried according to its `RetryPolicy`.
    case byPolicy
    /// The step fails immediately.
    case never
    /// The step is retried after this delay instead of the policy's delay.
    case after(Duration)
}

/// An error that controls whether and when its step is retried.
public protocol RetryAdvising: Error {
    var retryAdvice: RetryAdvice { get }
}

/// An error that fails a step immediately, without retries.
public struct Unretryable: RetryAdvising, Sendable, CustomStringConvertible {
    public var description: String
    package var leavesStepInDoubt: Bool = false
    /// Always `.never`: the step is not retried.
    public var retryAdvice: RetryAdvice { .never }
    /// Creates an error with the given message.
    public init(_ message: String) { description = message }
}

/// An error that sets the delay before a step's next attempt.
public struct RetryAfter: RetryAdvising, Sendable, CustomStringConvertible {
    /// The delay before the next attempt.
    public var delay: Duration
    /// Requests a retry after `delay`.
    public var retryAdvice: RetryAdvice { .after(delay) }
    public var description: String
    /// Creates an error that requests a retry after `delay`.
    public init(_ delay: Duration, _ message: String = "retry requested after a delay") {
        self.delay = delay
        description = message
    }
}

/// The permanent failure of a step, a compensation or a run.
public struct RunFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// A part of a run that can fail.
    public enum Subject: Hashable, Sendable {
        /// The step with this path.
        case step(String)
        /// The compensation of the step with this path.
        case rollback(of: String)
        /// The run as a whole.
        case run
    }

    /// The step, compensation or run that failed.
    public var subject: Subject
    /// The type of the error.
    public var type: String
    /// The error message.
    public var message: String

    /// Whether this error reports that an awaited run was cancelled, rather than that it failed.
    public let wasCancelled: Bool
    /// The error as JSON.
    let value: ErrorValue?

    package init(
        _ subject: Subject, type: String, message: String, wasCancelled: Bool = false,
        value: ErrorValue? = nil
    ) {
        self.value = value
        self.wasCancelled = wasCancelled
        self.subject = subject
        self.type = type
        self.message = message
    }

    public var description: String {
        let what =
            switch subject {
            case .step(let step): "step \"\(step)\""
            case .rollback(let step): "rollback of step \"\(step)\""
            case .run: "the run"
            }
        return "\(what) failed: \(type): \(message)"
    }
}

/// The error for completing a message twice.
public struct MessageAlreadyCompleted: Error, Sendable, CustomStringConvertible {
    /// The message's sequence number within its actor.
    public var number: UInt64
    package init(number: UInt64) { self.number = number }
    public var description: String { "message \(number) is already completed" }
}

/// The error for completing a message in a branch other than the one that received it.
public struct MessageOfAnotherBranch: Error, Sendable, CustomStringConvertible {
    /// The message's sequence number within its actor.
    public var number: UInt64
    package init(number: UInt64) { self.number = number }
    public var description: String {
        "message \(number) was received outside this join or race branch; complete it where it was received"
    }
}

/// Ends the current execution of a workflow or a branch. It is not a failure.
///
/// An operation throws this error when its actor hibernates or moves, when its run is paused, stalled or
/// cancelled, and when its branch is cancelled. Every later operation in that scope throws it again.
///
/// ```swift
/// do {
///     try await fulfil(&workflow)
/// } catch where !(error is RunClosed) {
///     logger.error("the order failed: \(error)")
///     throw error
/// }
/// ```
public struct RunClosed: Error, Sendable {
    package init() {}
}

/// Information about the current attempt of a step.
///
/// ```swift
/// try await workflow.step("charge") {
///     try await payments.charge(amount, idempotencyKey: StepAttempt.current?.idempotencyKey)
/// }
/// ```
public struct StepAttempt: Sendable {
    /// The attempt's identifying data. It is boxed in a class to make the task-local `StepAttempt` cheap to
    /// copy.
    private final class Details: Sendable {
        let runName: [UInt8]
        let digest: InputDigest
        let path: HistoryPath
        let address: ActorAddress?
        let requests: Mutex<Requests> = Mutex(Requests())

        init(runName: [UInt8], digest: InputDigest, path: HistoryPath, address: ActorAddress?) {
            self.runName = runName
            self.digest = digest
            self.path = path
            self.address = address
        }
    }

    /// A key of 32 hexadecimal digits that is the same for all attempts of this step.
    public var idempotencyKey: String {
        StableNames.idempotencyKey(run: details.digest.qualifying(details.runName), path: details.path)
    }
    /// The attempt's number, starting at 1.
    public let number: Int
    /// The step's path in its run, for logs.
    public var step: String { details.path.description }
    /// The actor's address as `KIND/KEY`, for logs.
    public var actor: String { details.address.map { "\($0)" } ?? "" }
    /// The maximum duration of the attempt, if it has one.
    package var timeout: Duration?
    package var facts: Facts = Facts()
    private let details: Details
    /// The runtime's handler for this attempt's heartbeats, stream values and blob requests.
    package var control: (any AttemptControl)?

    package init(
        run: [UInt8], digest: InputDigest = .empty, path: HistoryPath, number: Int,
        of address: ActorAddress? = nil
    ) {
        details = Details(runName: run, digest: digest, path: path, address: address)
        self.number = number
    }

    /// The findings of the HTTP client in this attempt.
    package var requests: Requests { details.requests.withLock { $0 } }

    package func updateRequests(_ change: (inout Requests) -> Void) {
        details.requests.withLock { change(&$0) }
    }

    /// The current attempt, or `nil` outside of a step.
    @TaskLocal public static var current: StepAttempt?

    /// Runs `body` with `current` set to `attempt`.
    package static func run<Result>(_ attempt: StepAttempt, _ body: () throws -> Result) rethrows -> Result {
        try $current.withValue(attempt, operation: body)
    }
}

extension ActorError {
    /// The error for a turn whose resulting state exceeds the size limit (A20).
    static func stateTooLarge(limit: Int) -> ActorError {
        var error = tooLarge("the actor's state", limit: limit)
        error.message += "; store growing data in the actor's database (`turn.db`)"
        error.metadata["what"] = "state"
        return error
    }

    /// Whether the state or an event exceeded its size limit, which requires a code change to fix.
    package var isStateOrEventTooLarge: Bool {
        code == "too_large" && ["state", "event"].contains(metadata["what"])
    }
}
