import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs stream writes and blob requests on behalf of step attempts.
struct StepEmitter {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }

    /// Appends a value on behalf of an attempt, and resumes `call` when the attempt may continue.
    func emit(
        _ value: [UInt8], to stream: StreamSettings, from step: StepExecution, attempt number: UInt64,
        _ call: OpenOperation<Void>
    ) {
        guard steps.isRunning(step, attempt: number), step.lastStreamClosedAttempt < number else {
            return call.failAtEpochEnd()
        }
        guard host.formatVersion.supports(.streams) else {
            // Stall the run until the format is upgraded. A retry would repeat the step's side effects and
            // fail again.
            let error = ActorError.upgradePending("writing to a stream", needs: .streams)
            recorder.stall(error.stallReason, cause: error)
            return call.failAtEpochEnd()
        }
        steps.heartbeat(of: step, attempt: number)
        let writer =
            step.streamWriter
            ?? StreamRegistry.Writer(
                step: recorder.path(of: step.node).description,
                number: Int(clamping: number))
        step.streamWriter = writer
        do {
            try host.streams.emit(value, to: stream, by: writer, host, resume: call.succeed)
        } catch {
            call.resume(.failure(Unretryable((error as? ActorError)?.message ?? "\(error)")))
        }
    }

    /// Performs a blob request for a step attempt. Blobs that it writes stay unpublished until the attempt
    /// succeeds.
    func perform(
        _ request: BlobRequest, at address: ActorAddress?, from step: StepExecution, attempt number: UInt64,
        _ call: OpenOperation<Payload>
    ) {
        guard steps.isRunning(step, attempt: number), step.lastStreamClosedAttempt < number else {
            return call.failAtEpochEnd()
        }
        steps.heartbeat(of: step, attempt: number)
        guard case .write(var write) = request else {
            return BlobService.perform(request, at: address, for: host, call)
        }
        guard host.formatVersion.supports(.blobs) else {
            let error = ActorError.blobsNeedUpgrade
            recorder.stall(error.stallReason, cause: error)
            return call.failAtEpochEnd()
        }
        let holder: String = "\(step.ticket)"
        write.origin = .attempt(holder: holder)
        write.fingerprint = nil
        step.blobHolder = holder
        BlobService.perform(.write(write), at: nil, for: host, call)
    }

    /// Warns if a job with a checkpoint emits one of its own blobs that the checkpoint does not keep (W114).
    func warnOfUnkeptBlobs(in values: some Sequence<Payload>, of step: StepExecution) {
        guard let job = step.request.job, job.progress != nil, let checkpoint = step.checkpoint,
            let holder = step.blobHolder, host.blobs.hasBlobs(heldBy: holder)
        else { return }
        let emitted: Set<String> = Set(values.flatMap(\.blobs).map(\.id))
        let unkept: Set<String> = emitted.subtracting(BlobPart.blobIDs(in: checkpoint))
        guard unkept.contains(where: { (try? host.blobs.record(of: $0))?.holder == holder }) else { return }
        host.warnOnce(
            about: "the emitted blobs of task \(job.task)",
            """
            a job of task "\(job.task)" emits a blob that its checkpoint does not contain; if the attempt \
            fails or its worker stops, the blob is deleted, and a resumed attempt does not store it again; \
            emit each blob with a checkpoint that contains all of them, or use one step for each blob
            """)
    }

    /// Closes the current attempt's stream output, and publishes or deletes its blobs. The caller must then
    /// record the attempt's outcome.
    /// - Parameter reason: Why the output is abandoned, or nil if the attempt succeeded.
    func end(_ step: StepExecution, _ reason: StreamAbandonment?) {
        // A worker continues its attempt while this node stops.
        guard step.request.job == nil || reason != .cancelled || host.isActive else { return }
        step.lastStreamClosedAttempt = step.attempt
        if let writer = step.streamWriter.take() { host.streams.end(writer, reason, host) }
        // Keep the blobs of an interrupted attempt, because its result can still be recorded while the node
        // stops. Otherwise they are deleted when the step is aborted, or at the next activation. An
        // interrupted remote attempt has lost its lease, and can have no result.
        guard reason != .interrupted || step.request.job != nil else { return }
        guard let holder = step.blobHolder.take() else { return }
        let kept: Set<String> = reason == nil ? [] : BlobPart.blobIDs(in: step.checkpoint)
        host.addToCommit(host.blobs.release(heldBy: holder, publishing: reason == nil, except: kept, host))
    }
}

extension StepState {
    /// Whether the step has ended with a result that the run will use.
    var keepsResult: Bool {
        switch self {
        case .completed, .commitPending: true
        case .started, .retrying, .leased, .failed, .uncommitted: false
        }
    }
}
