import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The part of a handler's error that a worker reports to a node. The error's value stays in the worker.
///
/// A test that replaces a remote task throws this error, so that its workflow receives the same failure.
package struct WorkerFailure: RetryAdvising, Sendable, CustomStringConvertible {
    private static let messageLengthMax: Int = 4_000
    // A node applies these limits, and replaces the spaces in the type, when it decodes an outcome.
    private static let typeBytesMax: Int = 200
    private static let messageBytesMax: Int = 4_096

    let type: String
    package let description: String
    package let retryAdvice: RetryAdvice

    init(_ record: FailureRecord, retryAdvice: RetryAdvice) {
        type = record.type
        description = record.message
        self.retryAdvice = retryAdvice
    }

    package init(_ error: any Error) {
        // Callers receive the text of an `ActorError`, in the form in which a node stores it.
        let message: String = (error as? ActorError).map { "\($0.code): \($0.message)" } ?? "\(error)"
        type = FailureRecord.typeName(of: error).replacing(" ", with: "_").prefix(bytes: Self.typeBytesMax)
        description = String(message.prefix(Self.messageLengthMax)).prefix(bytes: Self.messageBytesMax)
        retryAdvice = Self.advice(of: error)
    }

    private static func advice(of error: any Error) -> RetryAdvice {
        let advice: RetryAdvice = (error as? any RetryAdvising)?.retryAdvice ?? .byPolicy
        guard case .after(let delay) = advice else { return advice }
        return .after(.milliseconds(min(delay.wholeMilliseconds, JobRequest.delayMillisMax)))
    }

    /// The outcome that a worker sends.
    package var outcome: JobRequest.Outcome {
        var delayMillis: UInt64?
        if case .after(let delay) = retryAdvice { delayMillis = delay.wholeMilliseconds }
        return .error(
            type: type, message: description, isRetryable: retryAdvice != .never,
            retryAfterMillis: delayMillis)
    }

    /// The failure that a node records.
    var record: FailureRecord { FailureRecord(workerErrorType: type, message: description) }
}

extension FailureRecord {
    /// The failure of an attempt whose worker has reported an error.
    package init(workerErrorType type: String, message: String) {
        self.init(type: type, message: message.isEmpty ? type : message)
    }

    /// The failure of a remote step whose input cannot be encoded.
    package static func invalidJobInput(_ error: any Error) -> FailureRecord {
        FailureRecord(type: "InvalidInput", message: "\(error)")
    }

    /// The failure of an attempt whose worker has returned an unusable output.
    package static func invalidJobOutput(_ reason: String) -> FailureRecord {
        FailureRecord(type: "InvalidOutput", message: "the worker's output is invalid: \(reason)")
    }
}
