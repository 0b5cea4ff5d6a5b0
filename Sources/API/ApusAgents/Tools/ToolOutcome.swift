import Apus
import ApusProtocol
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

    /// Returns whether a failed workflow tool leaves work that may have succeeded and is not rolled back.
    ///
    /// The history does not distinguish a read from a write, so an error that the program has written for
    /// the model is trusted to describe the outcome.
    static func mayHaveHadEffect<Definition>(
        in scope: borrowing Workflow<Definition>, after error: any Error
    ) async throws -> Bool {
        if isOwnError(error) { return false }
        return try await ScopeEffects.haveLastingWork(in: scope)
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

    /// Whether an error, or the error of each failed step or branch, is a `ToolError` or the program's own
    /// `ActorError`.
    private static func isOwnError(_ error: any Error) -> Bool {
        guard let causes = error.recordedCauses else {
            return error is ToolError || (error as? ActorError)?.group == "user"
        }
        let failure: any Error = (error as? AttemptFailure)?.wrapped ?? error
        // An error that is not `Codable` has no recorded cause.
        guard causes.count >= (failure as? BranchesFailed)?.branches.count ?? 1 else { return false }
        return causes.allSatisfy { cause in
            cause.decoded(as: ToolError.self) != nil || cause.decoded(as: ActorError.self)?.group == "user"
        }
    }
}
