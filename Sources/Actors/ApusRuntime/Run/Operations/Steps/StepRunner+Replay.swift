import Apus
import ApusBase
import ApusWorkflowCore

extension StepRunner {
    /// Returns the recorded outcome of a step and registers its compensation, or returns nil if the step has
    /// not ended. A rollback is opened only while it is pending or deferred.
    func replay(
        _ request: StepRequest, at node: WorkflowCore.Node, recorded: HistoryOperation
    ) -> Result<OperationResult, any Error>? {
        switch recorded {
        case .step(let state, let attempts, let log, _):
            switch state {
            // Only tests switch this rule off, which makes a completed step run again.
            case .completed(let value) where host.settings.rules.contains(.recordedSteps):
                compensations.register(request, at: node, result: .recorded(value))
                if request.isIrreversible { compensations.makeFinal(beforeReplayed: node) }
                return .success(.recorded(value))
            case .failed(let failure, let timedOut):
                compensations.register(request, at: node, result: nil)
                return .failure(
                    recorder.error(
                        at: node, failure: failure, timedOut: timedOut, attempts: attempts,
                        failures: log.failures))
            case .uncommitted(let value, let failure):
                compensations.register(request, at: node, result: .recorded(value))
                if request.isIrreversible { compensations.makeFinal(beforeReplayed: node) }
                return .failure(
                    recorder.error(
                        at: node, failure: failure, timedOut: false, attempts: attempts,
                        failures: log.failures))
            case .started, .retrying, .leased, .completed, .commitPending, .inDoubt: return nil
            }
        default: return nil
        }
    }
}
