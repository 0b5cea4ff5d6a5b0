import Apus
import ApusModels
import ApusProtocol
import ApusWorkflowCore
import Logging

/// The error of an answer or a tool call, as a model and a chat's users may see it (A230).
struct ChatFailure {
    /// The errors whose text is written for a chat's users, besides `ActorError`.
    private static let publicTypes: Set<String> = [
        "\(BudgetExceeded.self)", "\(InvalidTools.self)", "\(ToolError.self)",
    ]

    /// The text for a model.
    let text: String
    /// Whether the chat's users may read `text` too.
    let isPublic: Bool

    init(_ error: any Error) {
        let record: FailureRecord = Self.record(of: error)
        let cause: ErrorValue? = record.value?.original
        if let rejection = record.actorErrorCause {
            isPublic = true
            let message: String = rejection.isPublic ? rejection.message : "see the node's log for details"
            text = "\(rejection.code): \(message)"
        } else if let failure = cause?.decoded(as: ToolError.self) {
            isPublic = true
            text = failure.description
        } else if let failure = cause?.decoded(as: ModelCallFailed.self) {
            isPublic = true
            text = failure.redacted.description
        } else if let summary = cause?.decoded(as: ErrorSummary.self)?.summary {
            // A model can repeat its input to the user, so it receives no URL or response either.
            isPublic = true
            text = summary
        } else {
            isPublic = Self.publicTypes.contains(record.type) || record.type == FailureRecord.timedOut
            text = record.message
        }
    }

    /// The error of a tool call. Only the model receives the service's reason for rejecting a request.
    init(toolCallError error: any Error) {
        let cause: ErrorValue? = Self.record(of: error).value?.original
        guard let stored = cause?.decoded(as: ErrorSummary.self), let reason = stored.rejectionReason else {
            self.init(error)
            return
        }
        self.init(text: "\(stored.summary): \(reason)", isPublic: false)
    }

    private init(text: String, isPublic: Bool) {
        self.text = text
        self.isPublic = isPublic
    }

    /// Returns the failure with a warning that the call may have had an effect.
    func warningOfEffect() -> ChatFailure {
        // Leave room for the warning. A result is limited to 8 KiB, and a recorded message to 4 KiB.
        let reason: String = text.truncated(to: isPublic ? 7 << 10 : 3 << 10)
        let separator: String = reason.hasSuffix(".") ? " " : ". "
        return ChatFailure(text: reason + separator + ToolOutput.effectWarning, isPublic: isPublic)
    }

    /// Returns the error of a failed step or of the first failed branch, and any other error as it is.
    private static func record(of error: any Error) -> FailureRecord {
        if let failure = error as? AttemptFailure { return record(of: failure.wrapped) }
        if let failure = error as? StepFailure { return failure.record }
        if let failure = error as? BranchesFailed, let first = failure.branches.first {
            return FailureRecord(type: first.type, message: first.message, value: error.recordedCauses?.first)
        }
        return FailureRecord(withDescriptionOf: error)
    }

    /// An error that keeps this decision when a branch records only its type and its message.
    var toolError: any Error { isPublic ? ToolError(text) : InternalToolError(description: text) }
}

/// An error whose message only the model receives.
private struct InternalToolError: Error, CustomStringConvertible {
    let description: String
}

extension Workflow {
    /// Returns the text that a chat's clients receive for a failed answer, and logs a withheld message.
    func publicMessage(of error: any Error) -> String {
        let failure = ChatFailure(error)
        let step: StepFailure? = error as? StepFailure
        if !failure.isPublic || failure.text != step?.message {
            logger.warning("an answer failed: \("\(error)".debugDescription)")
        }
        if failure.isPublic { return failure.text }
        guard let step else { return ActorError.internalError.message }
        return "step \"\(step.step)\" failed; see the node's log for details"
    }
}
