import ClientProtocol
import Identifiers
import WorkflowCore

/// A step that ended without success, after all its retries (W16). Thrown again by each replay.
public struct StepFailure: Error, Sendable, CustomStringConvertible {
    /// The step's path in its run.
    public var step: String
    /// The type of the last error.
    public var type: String
    /// What the last error said.
    public var message: String
    /// How often the effect was tried, also when the process ended under it.
    public var attempts: Int
    /// Whether the last attempt ran out of its time (W15).
    public var timedOut: Bool
    /// What the last failed attempts said, oldest first, at most 20 (W17).
    public var history: [String]
    /// The last error as JSON.
    private var value: ErrorValue?

    /// The last error itself, if it is of that type and `Codable`, up to 16 KiB of JSON.
    ///
    /// ```swift
    /// do { try await workflow.step("charge", retry: .never) { try await cards.charge(12) } }
    /// catch let failure as StepFailure {
    ///     guard let declined = failure.error(as: CardDeclined.self) else { throw failure }
    ///     …
    /// }
    /// ```
    public func error<Failure: Error & Codable>(as type: Failure.Type) -> Failure? {
        guard let value, value.type == String(reflecting: type) else { return nil }
        return try? PayloadCoding.decode(type, from: value.json)
    }

    package init(
        step: String, type: String, message: String, attempts: Int, timedOut: Bool, history: [String],
        value: ErrorValue? = nil
    ) {
        self.value = value
        self.step = step
        self.type = type
        self.message = message
        self.attempts = attempts
        self.timedOut = timedOut
        self.history = history
    }

    public var description: String {
        "step \"\(step)\" failed after \(attempts) attempt\(attempts == 1 ? "" : "s"): \(message)"
    }
}

/// A join or a race that ended without success: which of its branches failed, and why (W41, W42). Thrown
/// again by each replay.
public struct BranchesFailed: Error, Sendable, CustomStringConvertible {
    public struct Branch: Sendable, Hashable {
        public var name: String
        /// The type of the error that it threw.
        public var type: String
        /// What the error said.
        public var message: String
    }

    /// The path of the join or race in its run.
    public var operation: String
    /// The branches that threw, in the order of the code. Those that were cancelled are not among them.
    public var branches: [Branch]

    public var description: String {
        "\"\(operation)\" failed: "
            + branches.map { "\($0.name) (\($0.message))" }.joined(separator: ", ")
    }
}

/// What an error says about another attempt.
public enum RetryAdvice: Hashable, Sendable {
    /// The step's policy decides.
    case byPolicy
    /// It is useless: the step fails at once (W17).
    case never
    /// It makes sense after that time, in place of the policy's wait (W12).
    case after(Duration)
}

/// An error of an effect that knows whether another attempt can mend it.
public protocol RetryAdvising: Error {
    var retryAdvice: RetryAdvice { get }
}

/// Thrown by an effect to say that trying again is useless: the step fails at once (W17).
public struct Unretryable: RetryAdvising, Sendable, CustomStringConvertible {
    public var description: String
    public var retryAdvice: RetryAdvice { .never }
    public init(_ message: String) { description = message }
}

/// Thrown by an effect to say when the next attempt makes sense, in place of the policy's wait (W12).
public struct RetryAfter: RetryAdvising, Sendable, CustomStringConvertible {
    public var delay: Duration
    public var retryAdvice: RetryAdvice { .after(delay) }
    public var description: String
    public init(_ delay: Duration, _ message: String = "retry requested after a delay") {
        self.delay = delay
        description = message
    }
}

/// Something of a run has failed for good; told to `DurableActor.onFailure`.
public struct RunFailure: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Subject: Hashable, Sendable {
        /// A step, by its path: no attempt is left, or none makes sense.
        case step(String)
        /// What undoes that step.
        case rollback(of: String)
        /// The run has ended with an error.
        case run
    }

    public var subject: Subject
    /// The type of the error.
    public var type: String
    public var message: String

    package init(_ subject: Subject, type: String, message: String) {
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

/// Thrown by `Message.complete` for a message that is completed already (W33).
public struct MessageAlreadyCompleted: Error, Sendable, CustomStringConvertible {
    public var number: UInt64
    package init(number: UInt64) { self.number = number }
    public var description: String { "message \(number) is already completed" }
}

/// Thrown where a branch of a join or a race completes a message that it has not taken itself: which branch
/// is first may differ on a replay.
public struct MessageOfAnotherBranch: Error, Sendable, CustomStringConvertible {
    public var number: UInt64
    package init(number: UInt64) { self.number = number }
    public var description: String {
        "message \(number) was received outside this join or race branch; complete it where it was received"
    }
}

/// Ends the user's code of a run that must not go on in this life: the actor hibernates, its node stops, or
/// the run is parked. Every later operation throws it again, so that a `catch` in user code cannot go on.
package struct RunClosed: Error, Sendable {
    package init() {}
}

/// What an effect can learn about the attempt that it is (W11).
///
/// ```swift
/// try await workflow.step("charge") {
///     try await payments.charge(amount, idempotencyKey: StepAttempt.current?.idempotencyKey)
/// }
/// ```
public struct StepAttempt: Sendable {
    /// The same for all attempts of one step, in all lives of the run; 32 hexadecimal digits.
    public var idempotencyKey: String { StableNames.idempotencyKey(run: run, path: path) }
    /// 1 for the first try.
    public let number: Int
    /// The step's path in its run, for logs.
    public var step: String { path.description }
    /// The actor whose run it is, as `KIND/KEY`, for logs.
    public var actor: String { address.map { "\($0)" } ?? "" }
    private let run: [UInt8]
    private let path: HistoryPath
    private let address: ActorAddress?

    package init(run: [UInt8], path: HistoryPath, number: Int, of address: ActorAddress? = nil) {
        self.address = address
        self.run = run
        self.path = path
        self.number = number
    }

    /// The attempt around the running code; nil outside of a step's effect.
    @TaskLocal public static var current: StepAttempt?

    /// Runs `body` as this attempt.
    package static func run<Result>(_ attempt: StepAttempt, _ body: () throws -> Result) rethrows -> Result {
        try $current.withValue(attempt, operation: body)
    }
}

extension ActorError {
    /// A turn would leave more state than an actor may have (A20).
    static func stateTooLarge(limit: Int) -> ActorError {
        var error = tooLarge("the actor's state", limit: limit)
        error.message += "; store growing data in the actor's database (`turn.db`)"
        error.metadata["what"] = "state"
        return error
    }

    /// Whether the actor has outgrown its state, which only other code can mend.
    package var isOfState: Bool { code == "too_large" && metadata["what"] == "state" }
}
