import Apus
import ApusBase
import ApusProtocol

/// One attempt of a remote step, as its handler receives it.
public struct WorkerJob: Sendable {
    let lease: JobLease
    let blobRoutes: JobBlobRoutes
    /// The output of `apus:job-start`.
    let assignment: [String: Payload]

    var input: Payload { assignment["input"] ?? .null }

    /// A third of the lease or of the step's timeout, whichever is shorter, so that one renewal can fail.
    var renewalPeriod: Duration {
        let limitsMillis: [UInt64] = ["leaseMs", "timeoutMs"].compactMap { assignment[$0]?.integer }
        let shortestMillis = limitsMillis.min() ?? 30_000
        return max(.milliseconds(100), .milliseconds(shortestMillis) / 3)
    }

    /// The actor whose run contains the step.
    public var actor: ActorAddress { lease.actor }
    /// The step's path in its run.
    public var step: String { assignment["step"]?.string ?? "" }
    /// The number of this attempt, starting at 1.
    public var attempt: Int { Int(clamping: assignment["attempt"]?.integer ?? 1) }
    /// A key that is the same for all attempts of the step.
    public var idempotencyKey: String { assignment["idempotencyKey"]?.string ?? "" }
    /// The W3C trace context of the attempt, if the node has a tracer.
    public var traceparent: String? { assignment["traceparent"]?.string }
    /// Reads the blobs that the input refers to, and stores blobs that commit with the output.
    public var blobs: BlobStore {
        BlobStore(isBinary: true) { request, _ in try await blobRoutes.perform(request) }
    }

    /// Returns the last checkpoint of an earlier attempt, or throws if it does not decode as `type`.
    public func checkpoint<Value: Codable & Sendable>(as type: Value.Type) throws -> Value? {
        try assignment["checkpoint"].map {
            try PayloadCoding.decodeInput(type, from: $0.bytes, origin: .stored)
        }
    }

    /// Appends a value to the step's progress stream, and returns when it and the checkpoint are stored.
    public func emit(
        _ value: some Codable & Sendable, checkpoint: (any Codable & Sendable)? = nil
    ) async throws {
        try await lease.report([Self.json(value)], checkpoint.map { try Self.json($0) })
    }

    /// Restarts the step's timeout, and returns when the checkpoint is stored.
    public func heartbeat(checkpoint: (any Codable & Sendable)? = nil) async throws {
        try await lease.report([], checkpoint.map { try Self.json($0) })
    }

    private static func json(_ value: some Codable & Sendable) throws -> Payload {
        Payload(try PayloadCoding.encode(value))
    }
}
