import ApusBase

/// One operation in the history of a run, found by its path and rewritten in place as the operation proceeds.
package struct HistoryEntry: Hashable, Sendable {
    /// The newest format version. An entry is written in the oldest version that can represent it.
    ///
    /// Each version added: 2, message priority and delivery count; 3, messages to other actors; 4,
    /// interrupted attempts; 5, branches and compensation; 6, results of failed steps; 7, code versions; 8,
    /// error values; 9, input digests; 10, message senders; 11, message origins; 12, fan-out items; 13,
    /// checkpoints of remote steps; 14, condition waits, job origins, tracebacks and error descriptions;
    /// 15, step inputs, and the error values of commit turns; 16, the arguments of calls, and processed
    /// messages; 17, the log lines of steps; 18, the error values of branches, and released messages;
    /// 19, the pruned rollbacks of loops; 20, generated values, and the fan-out items with a random encoding;
    /// 21, the unknown outcomes of steps; 22, the roles of the branches of a race; 23, irreversible steps;
    /// 24, whether a failed step had a single attempt.
    package static let version: UInt8 = 24
    /// How many failed attempts a step's entry keeps.
    package static let failuresMax = 20

    /// The order in which the operation was first recorded. It is also the entry's identifier in storage.
    package var sequence: UInt64
    package var path: HistoryPath
    /// When the entry last changed, in microseconds since 1970 on the partition's clock.
    package var recordedAt: UInt64
    package var operation: HistoryOperation
    /// The digest of the input received before this operation. It is part of a step's idempotency key.
    package var inputDigest: InputDigest
    /// The values that the code has generated before this operation and before its enclosing operations.
    package var generatedValues: [GeneratedValues.Mark]

    package init(
        sequence: UInt64, path: HistoryPath, recordedAt: UInt64, operation: HistoryOperation,
        inputDigest: InputDigest = .empty, generatedValues: [GeneratedValues.Mark] = []
    ) {
        self.generatedValues = generatedValues
        self.inputDigest = inputDigest
        self.sequence = sequence
        self.path = path
        self.recordedAt = recordedAt
        self.operation = operation
    }

    /// Whether this is a call of a rollback's turn. It has a number, whereas a workflow's call has a name.
    var isRollbackCall: Bool {
        guard case .call = operation, case .iteration? = path.components.last else { return false }
        return true
    }

    /// The paths of the branches, or of the loop iteration, whose open operations this entry ends.
    package var cancelledScopes: [[PathComponent]] {
        if isSkipMark { return [path.components.dropLast()] }
        return operation.cancelledBranches.map { path.components + [.name($0)] }
    }

    var isSkipMark: Bool {
        guard case .mark(.skipped) = operation else { return false }
        return true
    }

    var isNoResultMark: Bool {
        guard case .mark(.noResult) = operation else { return false }
        return true
    }

    var isAttachment: Bool { operation.kind.isAttachment || isRollbackCall || isNoResultMark }
    var isVisitedByCode: Bool { operation.kind.isVisitedByCode && !isRollbackCall && !isNoResultMark }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 96)
        encode(to: &writer)
        return writer.bytes
    }

    /// Encodes the entry into a reusable writer, replacing its contents.
    package func encode(to writer: inout ByteWriter) {
        writer.removeAll()
        var version = max(operation.version, inputDigest == .empty ? 1 : 9)
        if !generatedValues.isEmpty { version = max(version, 20) }
        writer.byte(version)
        writer.varint(sequence)
        path.write(to: &writer)
        writer.varint(recordedAt)
        if version > 8 { writer.fixed(inputDigest.rawValue) }
        if version > 19 { generatedValues.write(to: &writer) }
        writer.byte(operation.kind.rawValue)
        operation.write(to: &writer, version)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> HistoryEntry {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "history entry", newest: Self.version)
        let sequence = try reader.varint().validatedCounter("an entry's sequence")
        let path = try HistoryPath.read(&reader)
        let recordedAt = try reader.varint()
        let inputDigest = version > 8 ? InputDigest(rawValue: try reader.fixed()) : .empty
        let generatedValues = version > 19 ? try [GeneratedValues.Mark](from: &reader, at: path) : []
        let rawKind = try reader.byte()
        guard let kind = OperationKind(rawValue: rawKind), kind.firstVersion <= version else {
            throw .unknown(what: "operation", value: UInt64(rawKind))
        }
        let operation = try HistoryOperation.read(kind, &reader, version)
        try reader.finish()
        return HistoryEntry(
            sequence: sequence, path: path, recordedAt: recordedAt, operation: operation,
            inputDigest: inputDigest, generatedValues: generatedValues)
    }
}
