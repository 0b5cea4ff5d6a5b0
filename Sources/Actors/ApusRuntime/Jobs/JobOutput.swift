import Apus
import ApusBase
import ApusProtocol

/// The result of validating a worker's output.
enum JobOutput {
    case valid(RecordedValue)
    case invalid(reason: String)

    /// Checks the output's type and its blobs (W95). Throws if the actor's blobs cannot be read.
    init(_ output: Payload, of step: StepExecution, in host: any RunHost) throws {
        guard let job = step.request.job else { throw ActorError.internalError }
        let result: RecordedValue
        do {
            result = try host.runUserCode(.value) { try job.decodeOutput(output.bytes) }
        } catch {
            self = .invalid(reason: (error as? ActorError)?.message ?? "\(error)")
            return
        }
        // Inspect the value as the workflow receives it, so that no spelling of the JSON hides a reference.
        let hasObjects = result.bytes.contains(UInt8(ascii: "{"))
        let blobs: [Blob] = hasObjects ? Payload(result.bytes).blobs : []
        if let foreign = try blobs.first(where: { try !Self.mayReturn($0, from: step, in: host) }) {
            self = .invalid(
                reason: "blob \(foreign.id) is not in the job's input, and the job has not stored it")
        } else {
            self = .valid(result)
        }
    }

    /// Whether a blob is in the job's input, or the job has stored all of it.
    private static func mayReturn(_ blob: Blob, from step: StepExecution, in host: any RunHost) throws -> Bool
    {
        if let input = step.jobInput?.blobs[blob.id], input.owner == blob.owner { return true }
        guard blob.owner == host.address, let record = try host.blobs.record(of: blob.id) else {
            return false
        }
        return record.stage != .uploading && record.holder != nil && record.holder == step.blobHolder
    }
}
