import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Reports a run's failure together with its original error, from which a gateway derives the public form.
extension RunRecord {
    /// Returns the `run_failed` error for the callers that await the run.
    package func error(for failure: FailureRecord) -> ActorError {
        var metadata: [String: String] = ["type": failure.type]
        metadata["step"] = diagnosis.step.nonEmpty
        metadata["stepErrorType"] = diagnosis.error?.type
        metadata["errorCode"] = failure.actorErrorCode ?? diagnosis.error?.actorErrorCode
        if let cause = actorErrorCause(of: failure) {
            metadata[ActorError.CauseKey.code] = cause.code
            metadata[ActorError.CauseKey.message] = cause.message
        }
        if let value = failure.value?.original {
            metadata[ActorError.CauseKey.type] = value.type
            metadata[ActorError.CauseKey.json] = String(decoding: value.json, as: UTF8.self)
        }
        return ActorError(.runFailed, "\(failure.type): \(failure.message)", metadata: metadata)
    }

    var failureDocument: FailureDocument? {
        guard let failure else { return nil }
        let cause: ActorError? = actorErrorCause(of: failure)
        var document: FailureDocument = failure.document()
        document.causeCode = cause?.code
        document.causeMessage = cause?.message
        return document
    }

    private func actorErrorCause(of failure: FailureRecord) -> ActorError? {
        // Before format version 9, and for a worker's error, only the diagnosis has the error of a step.
        let needsDiagnosis: Bool = status == .failed && failure.value == nil && failure.type == "StepFailure"
        return needsDiagnosis ? diagnosis.error?.actorErrorCause : failure.actorErrorCause
    }
}
