import ApusBase

/// Identifies a rollback and the operation that it reverses.
package struct RollbackReference: Hashable, Sendable {
    /// The sequence number of the rollback's history entry.
    package let id: UInt64
    package let operation: HistoryPath

    package init(id: UInt64, operation: HistoryPath) {
        self.id = id
        self.operation = operation
    }

    /// The path of the rollback's own entry, which `complete` and `fail` accept.
    package var path: HistoryPath { HistoryPath(operation.components + [WorkflowCore.rollbackComponent]) }

    /// Whether `names` has the rollback's path, or the end of that path, such as `charge/#0`. Neither `*` nor
    /// the operation's name counts, because an operator passes those to repeat the operation itself.
    package func isNamed(in names: [String]) -> Bool {
        let ending = HistoryPath(Array(path.components.suffix(2)))
        return names.contains(path.description) || names.contains(ending.description)
    }

    /// Whether this stands for the rollbacks that a loop has pruned.
    package var isPruned: Bool { operation.components.last == PrunedRollbacks.component }
}

/// The facts about an owed rollback that decide whether a command would repeat its operation.
package struct OwedWork: Hashable, Sendable {
    package let rollback: RollbackReference
    /// The first numbers of the messages that the enclosing scopes had taken.
    package let messages: [UInt64]
    /// Whether a loop did the work for those messages, so that only another delivery repeats it.
    package let isPerMessage: Bool

    package init(_ rollback: RollbackReference, messages: [UInt64], isPerMessage: Bool) {
        self.rollback = rollback
        self.messages = messages
        self.isPerMessage = isPerMessage
    }
}

/// A rollback that has failed or was abandoned. It is stored outside the history, with everything that an
/// operator needs to reverse the operation by hand (W155).
package struct OwedRollback: Hashable, Sendable {
    private static let version: UInt8 = 1

    package let work: OwedWork
    package let failure: FailureRecord
    /// The time of `failure`, in microseconds since 1970.
    package let failedAt: UInt64
    /// The JSON of the operation's input or argument, and of its result.
    package var input: [UInt8]?
    package var result: [UInt8]?
    /// The idempotency key of a step.
    package var idempotencyKey: String?
    /// The actor that received a call or a message.
    package var target: String?

    package var id: UInt64 { work.rollback.id }

    package init(_ work: OwedWork, failure: FailureRecord, at time: UInt64) {
        self.work = work
        self.failure = failure.withoutValue
        failedAt = time
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        writer.varint(id)
        work.rollback.operation.write(to: &writer)
        writer.varint(work.messages.count)
        for number in work.messages { writer.varint(number) }
        writer.bool(work.isPerMessage)
        failure.write(to: &writer)
        writer.varint(failedAt)
        writer.optional(input) { $0.blob($1) }
        writer.optional(result) { $0.blob($1) }
        writer.optional(idempotencyKey) { $0.string($1) }
        writer.optional(target) { $0.string($1) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> OwedRollback {
        var reader = ByteReader(bytes)
        try reader.checkVersion(of: "owed rollback", newest: version)
        let id = try reader.varint().validatedCounter("an entry's sequence")
        let reference = RollbackReference(id: id, operation: try HistoryPath.read(&reader))
        var messages: [UInt64] = []
        for _ in 0..<(try reader.count("messages", limit: bytes.count)) {
            messages.append(try reader.varint())
        }
        let work = OwedWork(reference, messages: messages, isPerMessage: try reader.bool())
        var owed = OwedRollback(work, failure: try FailureRecord.read(&reader), at: try reader.varint())
        owed.input = try reader.optional { reader throws(WireError) in try reader.blob() }
        owed.result = try reader.optional { reader throws(WireError) in try reader.blob() }
        owed.idempotencyKey = try reader.optional { reader throws(WireError) in try reader.string() }
        owed.target = try reader.optional { reader throws(WireError) in try reader.string() }
        try reader.finish()
        return owed
    }
}
