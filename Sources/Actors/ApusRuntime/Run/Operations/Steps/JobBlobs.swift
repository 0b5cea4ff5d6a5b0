import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Decides which blobs the job of a remote step can access.
struct JobBlobs {
    let context: StepContext

    private var host: any RunHost { context.host }

    /// Returns the holder of the blobs that the jobs of a step write.
    func holder(of step: StepExecution) -> String {
        JobRecord.blobHolder(step.runner.attempt(step.attempt, at: step.node).idempotencyKey)
    }

    /// Whether the next job can read all blobs of the step's checkpoint (W114). After a restore of the single
    /// actor, such a blob is missing, or a later attempt has published it.
    func mayReadCheckpoint(of step: StepExecution) throws -> Bool {
        guard let checkpoint = context.shared.core.steps[step.ticket]?.log.checkpoint else { return true }
        let holder: String = holder(of: step)
        let ownBlobs = Payload(checkpoint).blobs.filter { $0.owner == host.address }
        return try ownBlobs.allSatisfy { try mayRead(blob: $0.id, in: step, as: holder) }
    }

    /// Whether a blob is in the job's input, or the job has written it (W95).
    private func mayRead(blob id: String, in step: StepExecution, as holder: String) throws -> Bool {
        if step.jobInput?.blobs[id]?.owner != nil { return true }
        return try host.blobs.record(of: id)?.holder == holder
    }

    /// Performs a blob request. A job can access only the blobs in its input and those that it wrote (W95).
    /// If this method throws, the caller must reply.
    func perform(
        _ blobRequest: BlobRequest, for step: StepExecution, replyingTo request: ShardRequest
    ) throws {
        // Only a leased attempt gets here, and each has a holder.
        guard let holder = step.blobHolder else { throw ActorError.internalError }
        /// Passes a request to the actor that stores the blob, by default the step's own actor.
        func forward(_ permitted: BlobRequest, to owner: ActorAddress? = nil) {
            host.perform(permitted, at: owner) { request.reply($0.map(ActorReply.output)) }
        }
        switch blobRequest {
        case .write(var write):
            let existing = try host.blobs.record(of: write.id)
            if let existing, existing.holder != holder { throw ActorError.noBlob(write.id) }
            write.origin = .attempt(holder: holder)
            forward(.write(write))
        case .abort(let id):
            let isOwnBlob = try host.blobs.record(of: id)?.holder == holder
            if isOwnBlob {
                forward(blobRequest)
            } else {
                // Ignore a missing or foreign blob, so that an abort can be repeated and reveals nothing.
                request.reply(.success(.done))
            }
        case .get(let id), .read(let id, _, _):
            guard try mayRead(blob: id, in: step, as: holder) else { throw ActorError.noBlob(id) }
            let inputBlob = step.jobInput?.blobs[id]
            forward(blobRequest, to: inputBlob?.owner)
        // The worker protocol has no such requests.
        case .list, .delete: throw ActorError.internalError
        }
    }
}
