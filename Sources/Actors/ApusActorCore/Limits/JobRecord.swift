import ApusBase

/// The part of a `ClaimRecord` that only a remote step has.
package struct JobRecord: Hashable, Sendable {
    /// See `Lease.secret`.
    package var secret: String
    /// See `Lease.jobNumber`. `ClaimRecord` encodes it.
    package var number: UInt64
    /// The worker that holds the lease. This and the following values are empty until a worker starts the
    /// job.
    package var worker: String = ""
    /// The step's idempotency key. Unlike the step's path, it differs after a restart or a rewind.
    package var idempotencyKey: String = ""
    package var attempt: StreamRegistry.Writer = StreamRegistry.Writer(step: "", number: 0)
    package var leaseMillis: UInt64 = 0
    /// The step's limit on the time without progress, or 0 if it has none.
    package var timeoutMillis: UInt64 = 0
    /// The number of progress values that were accepted.
    package var valueCount: UInt64 = 0
    /// The stream that received the values, and the attempt's ID in that stream.
    package var streamAttempts: [ExactString: Int] = [:]

    package init(secret: String, number: UInt64 = 0) {
        self.secret = secret
        self.number = number
    }

    /// Whether a restore has ended the lease. It is stored as a period of zero, so that earlier releases let
    /// the lease expire at once.
    package var isRevoked: Bool { !worker.isEmpty && leaseMillis == 0 }

    package mutating func revoke() { leaseMillis = 0 }

    package var hasTimeout: Bool { timeoutMillis != 0 }

    /// Sets `timeoutMillis`. The minimum is one millisecond, because 0 encodes the absence of a timeout.
    package mutating func setTimeout(_ timeout: Duration?) {
        timeoutMillis = timeout.map { max(1, $0.wholeMilliseconds) } ?? 0
    }

    package static let blobHolderPrefix: String = "job "

    /// The `BlobRecord.holder` of the blobs that the job writes.
    package static func blobHolder(_ idempotencyKey: String) -> String { blobHolderPrefix + idempotencyKey }

    func write(to writer: inout ByteWriter) {
        writer.string(secret)
        writer.string(worker)
        writer.string(idempotencyKey)
        writer.string(attempt.step)
        writer.varint(UInt64(attempt.number))
        writer.varint(leaseMillis)
        writer.varint(timeoutMillis)
        writer.varint(valueCount)
        writer.varint(streamAttempts.count)
        for (name, id) in streamAttempts.sorted(by: { $0.key < $1.key }) {
            writer.string(name.text)
            writer.varint(id)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        secret = try reader.string()
        number = 0
        worker = try reader.string()
        idempotencyKey = try reader.string()
        attempt = StreamRegistry.Writer(step: try reader.string(), number: try reader.int())
        leaseMillis = try reader.varint().validatedCounter("a lease period")
        timeoutMillis = try reader.varint().validatedCounter("a timeout")
        valueCount = try reader.varint().validatedCounter("a number of values")
        for _ in 0..<(try reader.count("streams", limit: reader.remaining)) {
            let name = try reader.string()
            streamAttempts[name.exact] = try reader.int()
        }
    }
}
