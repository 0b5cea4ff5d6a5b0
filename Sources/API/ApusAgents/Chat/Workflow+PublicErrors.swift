import Apus
import ApusProtocol

extension Workflow {
    /// Returns the text that a chat's clients receive for a failed step, and logs a withheld message.
    func publicMessage(of failure: StepFailure) -> String {
        if PublicFailure.isPublic(type: failure.type, message: failure.message) { return failure.message }
        RunLog.warn("an answer failed: \(failure.description.debugDescription)", in: self)
        return "step \"\(failure.step)\" failed; see the node's log for details"
    }
}
