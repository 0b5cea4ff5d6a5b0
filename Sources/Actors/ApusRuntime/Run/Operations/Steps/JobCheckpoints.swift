import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore
import Logging

/// Stores and discards the checkpoint of a step, together with the stream values that precede it (W116).
struct JobCheckpoints {
    /// Why a step starts from its beginning.
    enum DiscardReason: String {
        case changedJob = "its task or input changed"
        case localStep = "it no longer runs on a worker"
        case unreadableBlob = "its job cannot read one of the checkpoint's blobs"
    }

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Replaces the checkpoint of a leased step, and returns the operations to record.
    func store(_ checkpoint: [UInt8], for step: StepExecution) -> [TurnOperation] {
        guard let entry = shared.core.checkpoint(step.ticket, json: checkpoint, at: host.now) else {
            return []
        }
        step.checkpoint = checkpoint
        if let writer = step.streamWriter, host.formatVersion.supports(.checkpointedValues) {
            host.streams.checkpoint(writer, host)
        }
        return [recorder.put(entry, at: step.node)]
    }

    /// Deletes a step's checkpoint and its blobs with the next record, and abandons the values before it.
    func discard(of step: StepExecution, because reason: DiscardReason) {
        guard let entry = shared.core.discardCheckpoint(step.ticket, at: host.now) else { return }
        let path: String = recorder.path(of: step.node).description
        host.logger.warning(
            "step \"\(path)\" of \(host.address) discards its checkpoint, because \(reason.rawValue)")
        host.addToCommit([recorder.put(entry, at: step.node)])
        step.checkpoint = nil
        do {
            try host.streams.discardValues(ofStep: path, host)
        } catch {
            host.report(.readFailed)
        }
        let holder: String = JobBlobs(context: context).holder(of: step)
        host.addToCommit(host.blobs.release(heldBy: holder, publishing: false, host))
    }
}
