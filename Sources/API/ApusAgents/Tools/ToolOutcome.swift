import Apus
import ApusProtocol
import ApusWorkflowCore

/// Decides whether a failed tool call may have had an effect, so that the model does not simply repeat it.
enum ToolOutcome {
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
