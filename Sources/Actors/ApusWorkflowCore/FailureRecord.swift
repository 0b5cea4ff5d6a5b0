import ApusBase

/// The recorded error of an attempt. It contains diagnostic information and never partial output (W17).
package struct FailureRecord: Hashable, Sendable {
    package var type: String
    package var message: String
    /// The encoded error, or the one that it wraps. It is stored only with the final failure of a step, a
    /// turn, a branch or a run.
    package var value: ErrorValue?
    /// The description of a `LocalizedError`. It is separate from `message`, which programs compare.
    package var errorDescription: String?

    package init(type: String, message: String, value: ErrorValue? = nil, errorDescription: String? = nil) {
        self.type = type
        self.message = message
        self.value = value
        self.errorDescription = errorDescription
    }

    /// The failure as the log shows it.
    package var summary: String {
        [type, message, errorDescription].compactMap { $0 }.joined(separator: ": ")
    }

    /// The code of a recorded `ActorError`. The format stores it in the message, as `CODE: TEXT`.
    package var actorErrorCode: String? {
        guard type == "ActorError" else { return nil }
        return String(decoding: message.utf8.prefix { $0 != UInt8(ascii: ":") }, as: UTF8.self)
    }

    package var withoutValue: FailureRecord {
        FailureRecord(type: type, message: message, errorDescription: errorDescription)
    }
}

/// The failure types that the engine itself records.
extension FailureRecord {
    /// The node interrupted a running attempt, for example during a shutdown or handover.
    package static let interrupted = "Interrupted"
    /// An attempt exceeded its timeout.
    package static let timedOut = "TimedOut"
    /// The attempt of an irreversible step has ended in its `lookUp`.
    package static let lookUpFailed: String = "LookUpFailed"
    /// The step's body succeeded, but its result cannot be stored.
    package static let unstorableResult = "UnstorableResult"

    /// The lease of a remote step's attempt expired.
    package static let workerLost: String = "WorkerLost"

    /// An operation waits for an operator, because it can neither be repeated nor be called failed.
    package static let inDoubt: String = "InDoubt"
    /// A rollback has not sent its request again, because the service may have forgotten the key.
    package static let expiredKey: String = "ExpiredKey"
    /// An operator has given the step new attempts.
    package static let recovered: String = "Recovered"

    /// An operator has ended the step with `fail`.
    package static let failedByOperator: String = "FailedByOperator"
    /// An operator has reversed the step's effect, and ended its rollback with `complete`.
    package static let reversedByHand: String = "ReversedByHand"

    private static let rollbackCommitFailed: String = "RollbackCommitFailed"

    var isOfRollbackCommit: Bool { type == Self.rollbackCommitFailed }

    /// Whether a rollback with this record in its log must not reverse its step's effect again.
    var followsReversal: Bool { isOfRollbackCommit || type == Self.reversedByHand }

    /// Marks this failure as one that followed the success of a step's `rollback:`.
    package func ofRollbackCommit() -> FailureRecord {
        if isOfRollbackCommit { return self }
        var marked: FailureRecord = self
        marked.type = Self.rollbackCommitFailed
        marked.message = """
            the effect is already reversed, so do not reverse it again; only the rollback's commit is owed: \
            \(type): \(message)
            """
        return marked
    }

    package var leavesOutcomeUnknown: Bool {
        [
            Self.interrupted, Self.timedOut, Self.unstorableResult, RunCore.crashFailureType, Self.workerLost,
            Self.failedByOperator, Self.inDoubt,
        ].contains(type)
    }

    /// Whether a stored log without `AttemptLog.storedUnknownOutcome` counts this attempt as unknown. The
    /// rule is part of the format, and must not change.
    var impliesUnknownOutcome: Bool {
        switch type {
        case "HTTPCallError": !message.hasPrefix("cannot connect")
        case "HTTPStatusError": message.split(separator: " ").dropFirst(3).first?.first == "5"
        case "MCPError": true
        default: leavesOutcomeUnknown
        }
    }
}

/// An error encoded as JSON, with the fully qualified type name that is needed to decode it.
package struct ErrorValue: Hashable, Sendable {
    /// The maximum size of the JSON. A larger error is stored without its value.
    package static let bytesMax = 16 << 10

    package var type: String
    package var json: [UInt8]

    package init(type: String, json: [UInt8]) {
        self.type = type
        self.json = json
    }
}

/// One failed attempt of a step.
package struct AttemptRecord: Hashable, Sendable {
    /// When the attempt started, in microseconds since 1970.
    package var startedAt: UInt64
    package var endedAt: UInt64
    package var failure: FailureRecord
    /// Set if a worker ran the attempt. It is stored only in a log that has an `origin`.
    package var job: FailedJob?

    package init(startedAt: UInt64, endedAt: UInt64, failure: FailureRecord) {
        self.startedAt = startedAt
        self.endedAt = endedAt
        self.failure = failure
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(startedAt)
        writer.varint(endedAt)
        failure.write(to: &writer)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        startedAt = try reader.varint()
        endedAt = try reader.varint()
        failure = try .read(&reader)
    }
}

extension FailureRecord {
    /// Whether this is no error, but the stored form of a state that has the reserved type `marker`.
    func isMarker(_ marker: String) -> Bool { type == marker && value == nil && errorDescription == nil }

    /// Precedes a description. It is not UTF-8, so it differs from every type name.
    private static let descriptionMarker: [UInt8] = [0xFF]

    func write(to writer: inout ByteWriter) {
        if let errorDescription {
            writer.blob(Self.descriptionMarker)
            writer.string(errorDescription)
        }
        writer.string(type)
        writer.string(message)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> FailureRecord {
        let description: String? = try readDescription(&reader)
        let type = try reader.string()
        return FailureRecord(type: type, message: try reader.string(), errorDescription: description)
    }

    private static func readDescription(_ reader: inout ByteReader) throws(WireError) -> String? {
        var lookahead: ByteReader = reader
        guard try lookahead.blob() == descriptionMarker else { return nil }
        reader = lookahead
        return try reader.string()
    }

    /// Precedes a value in the formats that have no tag for one.
    private static let valueMarker: [UInt8] = [0xFE]

    /// Writes the failure of a branch or a run. Its value needs format version 9.
    func writeWithMarkedValue(to writer: inout ByteWriter) {
        if value != nil { writer.blob(Self.valueMarker) }
        writeWithValue(to: &writer)
    }

    static func readWithMarkedValue(_ reader: inout ByteReader) throws(WireError) -> FailureRecord {
        var lookahead: ByteReader = reader
        guard try lookahead.blob() == valueMarker else { return try read(&reader) }
        reader = lookahead
        return try readWithValue(&reader)
    }

    /// Writes the failure, followed by its value if it has one.
    func writeWithValue(to writer: inout ByteWriter) {
        write(to: &writer)
        guard let value else { return }
        writer.string(value.type)
        writer.blob(value.json)
    }

    static func readWithValue(_ reader: inout ByteReader) throws(WireError) -> FailureRecord {
        var failure = try read(&reader)
        let type = try reader.string()
        failure.value = ErrorValue(type: type, json: try reader.blob())
        return failure
    }
}
