import ApusBase
import ApusProtocol

/// Checks the blob references that a workflow receives from clients.
public struct WorkflowBlobs: Sendable {
    fileprivate let address: ActorAddress

    /// Returns a value unchanged if every `Blob` in it belongs to this actor.
    ///
    /// A step or a worker can read any blob to which you give it a reference, and a client can send the
    /// reference of another tenant's blob. The check is deterministic, and adds nothing to the history.
    /// - Throws: `blob.not_found` if a reference at any depth names another actor.
    public func own<Value: Encodable>(_ value: Value) throws -> Value {
        for blob in Payload(try PayloadCoding.encode(value)).blobs where blob.owner != address {
            throw ActorError.noBlob(blob.id)
        }
        return value
    }
}

extension Workflow {
    /// Checks blob references: `try workflow.blobs.own(message.body)`.
    public var blobs: WorkflowBlobs { WorkflowBlobs(address: driver.address) }
}
