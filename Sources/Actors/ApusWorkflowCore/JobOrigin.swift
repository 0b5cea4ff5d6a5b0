import ApusBase

/// The work that a remote step last gave to a worker. The job's outcome and checkpoint are valid only for
/// this task and input (W120).
package struct JobOrigin: Hashable, Sendable {
    package let task: String
    package let inputHash: UInt64
    /// The JSON that every job of this task receives. After a success, it is kept only for a rollback.
    package internal(set) var input: [UInt8]?
    /// Whether the step could not be retried. A command needs to know that without a replay.
    package let isSingleAttempt: Bool
    /// The worker of the step's latest attempt, or nil if a deploy has since made the step local.
    package internal(set) var worker: String?

    package init(
        task: String, inputHash: UInt64, input: [UInt8]? = nil, isSingleAttempt: Bool, worker: String?
    ) {
        self.task = task
        self.inputHash = inputHash
        self.input = input
        self.isSingleAttempt = isSingleAttempt
        self.worker = worker
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.string(task)
        writer.fixed(inputHash)
        writer.bool(isSingleAttempt)
        writer.optional(worker) { $0.string($1) }
        if version > 14 { writer.optional(input) { $0.blob($1) } }
    }

    init(from reader: inout ByteReader, _ version: UInt8) throws(WireError) {
        task = try reader.string()
        inputHash = try reader.fixed()
        isSingleAttempt = try reader.bool()
        worker = try reader.optional { reader throws(WireError) in try reader.string() }
        if version > 14 { input = try reader.optional { reader throws(WireError) in try reader.blob() } }
    }
}

/// The details of an attempt that failed on a worker.
package struct FailedJob: Hashable, Sendable {
    package let task: String
    package let worker: String
    package let traceback: String?
    /// The hash of the step's checkpoint at the end of the attempt, if it had one.
    let checkpointHash: UInt64?

    package init(task: String, worker: String, traceback: String?, checkpointHash: UInt64? = nil) {
        self.task = task
        self.worker = worker
        self.traceback = traceback
        self.checkpointHash = checkpointHash
    }

    func write(to writer: inout ByteWriter) {
        writer.string(task)
        writer.string(worker)
        writer.optional(traceback) { $0.string($1) }
        writer.optional(checkpointHash) { $0.fixed($1) }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        task = try reader.string()
        worker = try reader.string()
        traceback = try reader.optional { reader throws(WireError) in try reader.string() }
        checkpointHash = try reader.optional { reader throws(WireError) -> UInt64 in try reader.fixed() }
    }
}
