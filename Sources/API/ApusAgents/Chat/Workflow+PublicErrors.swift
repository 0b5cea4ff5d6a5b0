import Apus
import ApusProtocol

/// The errors whose text is written for a chat's users. A chat redacts `ModelCallFailed` before throwing it.
private let publicErrorTypes: Set<String> = [
    "\(ModelCallFailed.self)", "\(BudgetExceeded.self)", "\(InvalidTools.self)", "\(ToolError.self)",
]

extension Workflow {
    /// Returns the text that a chat's clients receive for a failed step, and logs a withheld message.
    func publicMessage(of failure: StepFailure) -> String {
        if publicErrorTypes.contains(failure.type) { return failure.message }
        if let code = failure.actorErrorCode, PublicFailure.isPublic(code: code) { return failure.message }
        RunLog.warn("an answer failed: \(failure.description.debugDescription)", in: self)
        return "step \"\(failure.step)\" failed; see the node's log for details"
    }
}
