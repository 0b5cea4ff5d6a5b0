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
        steps.heartbeat(of: step, attempt: number)
        let writer =
            step.streamWriter
            ?? StreamRegistry.Writer(
                step: recorder.path(of: step.node).description,
                number: Int(clamping: number))
        step.streamWriter = writer
        do {
            try host.streams.emit(value, to: stream, by: writer, host)
            host.addToCommit(publishBlobs(in: [value], of: step))
            host.streams.throttle(host, resume: call.succeed)
        } catch {
            call.resume(.failure(Unretryable((error as? ActorError)?.message ?? "\(error)")))
        }
    }

    /// Performs a blob request for a step attempt. Blobs that it writes stay unpublished until the attempt
    /// emits them or succeeds.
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
        let holder: String = "\(step.ticket)"
        write.origin = .attempt(holder: holder)
        write.fingerprint = nil
        step.blobHolder = holder
        BlobService.perform(.write(write), at: nil, for: host, call)
    }

    /// Returns the operations that publish the step's own blobs in `values`, so that they outlast a failed
    /// attempt (W115). The caller must add them to the record that stores the values.
    func publishBlobs(in values: [[UInt8]], of step: StepExecution) -> [TurnOperation] {
        guard let holder = step.blobHolder, host.blobs.hasBlobs(heldBy: holder) else { return [] }
        // An older node would reject a job's output that refers to a published blob.
        guard step.request.job == nil || host.formatVersion.supports(.emittedBlobs) else { return [] }
        let ids: Set<String> = Set(values.flatMap { Payload($0).blobs }.map(\.id))
        return host.blobs.publishEarly(ids, heldBy: holder, host)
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
        case .started, .retrying, .leased, .failed, .uncommitted, .inDoubt: false
        }
    }
}
