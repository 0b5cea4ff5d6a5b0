import Apus
import ApusWorkflowCore

/// Decides whether a failed tool call may have had an effect, so that the model does not simply repeat it.
///
/// A recorded failure has neither the case of an `HTTPCallError` nor the status of an `HTTPStatusError`, so
/// some calls without an effect count too.
enum ToolOutcome {
    /// The recorded types of the errors that can follow a successful request.
    private static let inconclusiveTypes: Set<String> = [
        "HTTPCallError", "MCPError", FailureRecord.timedOut, FailureRecord.interrupted,
        FailureRecord.unstorableResult, FailureRecord.workerLost, FailureRecord.failedByOperator,
        RunCore.crashFailureType,
    ]
    private static let statusType: String = "HTTPStatusError"

    /// Returns whether the outcome of a workflow tool's failed step is unknown. It is false for a step in a
    /// branch, because a branch does not record the type of its step's error.
    static func isUnknown(after error: any Error) -> Bool {
        let cause: any Error = (error as? AttemptFailure)?.wrapped ?? error
        guard let failure = cause as? StepFailure else { return false }
        let isRetriedStatus: Bool = failure.type == statusType && failure.attempts > 1
        return isRetriedStatus || inconclusiveTypes.contains(failure.type)
    }

    /// Returns whether the outcome of a step tool with the policy `retry`, or of a turn tool, is unknown.
    static func isUnknown(after failure: StepFailure, retry: RetryPolicy?) -> Bool {
        // A step tool is never retried after a rejection, so an earlier attempt may have succeeded.
        if failure.attempts > 1 || failure.timedOut || inconclusiveTypes.contains(failure.type) {
            return true
        }
        // Without retries, the number of attempts does not distinguish status 504 from status 404.
        guard failure.type == statusType, retry?.isExhausted(after: 1) == true else { return false }
        return failure.record.value?.decoded(as: ErrorSummary.self)?.rejectionReason == nil
    }
}
