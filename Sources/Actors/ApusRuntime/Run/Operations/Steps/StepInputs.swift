import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the inputs of steps with their history (W160).
struct StepInputs {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Logs that a remote step keeps the input of its first job, although the code computes another one.
    func reportIfChanged(_ job: RemoteJob, from origin: JobOrigin, of step: StepExecution) {
        guard let recorded = origin.input else { return }
        let isSame: Bool = host.runUserCode(.value) { job.matchesInput(recorded) }
        guard !isSame else { return }
        recorder.warnOnce(
            about: "input of \(step.request.name)",
            """
            step "\(step.request.name)" has a changed input, but keeps the input of its first job; rewind to \
            the step to use the new input
            """)
    }

    /// Logs that a step's next attempt has another input than an earlier one, and returns the earlier input.
    @discardableResult
    func reportReplacedInput(of request: StepRequest, in log: AttemptLog) -> [UInt8]? {
        guard log.input != nil || log.origin != nil else { return nil }
        let replaced: [UInt8]? = host.runUserCode(.value) { request.replacedInput(in: log) }
        guard let replaced else { return nil }
        recorder.warnOnce(
            about: "replaced input of \(request.name)",
            "step \"\(request.name)\" \(request.replacedInputEffect)")
        return replaced
    }

    /// Stalls the run if a step has recorded another input. Call this before visiting the step, because a
    /// rollback or a deploy check ends at the visit of an unfinished step.
    func check(_ input: StepInput, of request: StepRequest, named name: String) throws(RunClosed) {
        let scope: WorkflowCore.Node = request.scope
        try recorder.requireOpen(scope)
        // The visit reports a name that is used twice.
        guard !shared.core.history.isVisited(.name(name), in: scope),
            let node = shared.core.history.node(named: name, in: scope),
            let operation = shared.core.history.recordedOperation(at: node),
            case .step(_, _, let log, _) = operation
        else { return }
        guard let recorded = log.input else {
            let isExecuting: Bool = shared.core.rollbackCause == nil && recorder.review == nil
            if isExecuting, operation.isOpen, operation.recordedResult == nil {
                reportReplacedInput(of: request, in: log)
            }
            return
        }
        let reason: Divergence.Reason
        do {
            let isSame: Bool = try host.runUserCode(.value) { try input.matches(recorded) }
            if isSame { return }
            if let sequence = shared.core.history.sequence(of: node),
                sequence <= shared.core.record.lastAcceptedInput
            {
                input.accept(recorded)
                return
            }
            let computed: [UInt8] = input.json ?? []
            reason = .input(
                recorded: AuditedJSON.excerpt(recorded, differingFrom: computed),
                computed: AuditedJSON.excerpt(computed, differingFrom: recorded))
        } catch {
            reason = .undecodableInput(PayloadCoding.explain(error))
        }
        // The epoch can end while the user's decoder runs.
        try recorder.requireOpen(scope)
        throw recorder.stall(Divergence(path: recorder.path(of: node), reason: reason))
    }
}

extension StepRequest {
    /// Returns the input of an earlier attempt if the next attempt would receive another one. That requires a
    /// changed task, or a move between the node and a worker. Runs the user's decoder.
    func replacedInput(in log: AttemptLog) -> [UInt8]? {
        let jobInput: [UInt8]? = log.origin?.input
        if let job {
            let keepsInput: Bool = jobInput != nil && log.origin?.task == job.task
            if keepsInput { return nil }
            return [log.input, jobInput].compactMap(\.self).first { !job.matchesInput($0) }
        }
        // A local step keeps its own recorded input, or stalls.
        guard let input, log.input == nil, let jobInput else { return nil }
        return input.isEqual(to: jobInput) ? nil : jobInput
    }

    /// Describes the consequences of a replaced input, to follow the step's name.
    var replacedInputEffect: String {
        let place: String = job.map { "on task \"\($0.task)\"" } ?? "in the node"
        let change: String = "runs again \(place) with a changed input and the same idempotency key"
        return rollback == nil ? change : change + ", so a rollback that reads the input becomes owed"
    }
}

extension StepInput {
    /// Compares like `matches`, but never changes the value that the attempts receive.
    func isEqual(to recorded: [UInt8]) -> Bool {
        json == recorded || (try? typedJSON?.matches(recorded)) == true
    }
}
