import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The unpublished blobs of a step that an operator completes.
struct SettledBlobs {
    private let host: any RunHost
    private let holders: Set<String>
    private let checkpoint: [UInt8]?

    /// Create this before the step's attempt ends, which deletes the attempt's blobs and the checkpoint.
    /// - Parameter execution: The step, unless its run is paused.
    init(ofStep node: WorkflowCore.Node, execution: StepExecution?, in run: RunComponents) {
        host = run.host
        let jobHolder: String = JobRecord.blobHolder(run.steps.attempt(1, at: node).idempotencyKey)
        holders = [jobHolder, execution?.blobHolder ?? jobHolder]
        if case .step(_, _, let log, _)? = run.shared.core.history.recordedOperation(at: node) {
            checkpoint = log.checkpoint
        } else {
            checkpoint = nil
        }
    }

    /// Returns the operations that publish the blobs of the checkpoint, and those that the result names.
    func publish(for result: RecordedValue) -> [TurnOperation] {
        let ids: Set<String> = BlobPart.blobIDs(in: checkpoint).union(Payload(result.bytes).blobs.map(\.id))
        return host.blobs.publish(ids, heldBy: holders, host)
    }

    /// Returns a clause about a blob of the result that the actor does not have, or an empty string.
    func describeMissingBlob(in result: Payload?) throws -> String {
        for blob in result?.blobs ?? [] where blob.owner == host.address {
            if try host.blobs.isAvailable(blob.id, to: holders) { continue }
            return "; the result refers to blob \(blob.id), which the actor does not have"
        }
        return ""
    }
}
