import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the inputs of steps with their history (W160).
struct StepInputs {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Returns the JSON to record. Before format version 7, a step runs without recording its input.
    func json(of request: StepRequest) -> [UInt8]? {
        guard let input = request.input, host.formatVersion.supports(.stepInputs) else { return nil }
        return input.json
    }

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

    /// Stalls the run if a step has recorded another input. Call this before visiting the step, because a
    /// rollback or a deploy check ends at the visit of an unfinished step.
    func check(_ input: StepInput, ofStep name: String, in scope: WorkflowCore.Node) throws(RunClosed) {
        try recorder.requireOpen(scope)
        // The visit reports a name that is used twice.
        guard !shared.core.history.isVisited(.name(name), in: scope),
            let node = shared.core.history.node(named: name, in: scope),
            case .step(_, _, let log, _) = shared.core.history.recordedOperation(at: node),
            let recorded = log.input
        else { return }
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
        try recorder.generatedValues.replayIfCallsMoved(before: node, in: scope)
        throw recorder.stall(Divergence(path: recorder.path(of: node), reason: reason))
    }
}
