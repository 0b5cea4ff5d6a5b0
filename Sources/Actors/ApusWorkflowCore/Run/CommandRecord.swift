import ApusBase

/// An audit entry for a management command on an actor or its run.
package struct CommandRecord: Hashable, Sendable {
    /// The maximum number of entries in a run record.
    package static let countMax = 16
    /// The maximum UTF-8 length of `requester` and `command`. Longer values are truncated.
    package static let textBytesMax = 500
    /// The maximum UTF-8 length of `outcome`. It is large because it can list interrupted steps' idempotency
    /// keys.
    package static let outcomeBytesMax = 32 << 10

    /// When the command was performed, in microseconds since 1970.
    package var time: UInt64
    /// The self-reported name of the requester, or empty if none was given.
    package var requester: String
    /// The command's name, such as `recover`.
    package var command: String
    /// A human-readable description of the result.
    package var outcome: String

    package init(time: UInt64, by: String, command: String, outcome: String) {
        self.time = time
        self.requester = Self.truncated(by)
        self.command = Self.truncated(command)
        self.outcome = Self.truncated(outcome, to: Self.outcomeBytesMax)
    }

    private static func truncated(_ text: String, to limit: Int = textBytesMax) -> String {
        guard text.utf8.count > limit else { return text }
        var bytes = 0
        let kept = text.unicodeScalars.prefix { scalar in
            bytes += UTF8.width(scalar)
            return bytes <= limit
        }
        return String(String.UnicodeScalarView(kept))
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(time)
        for text in [requester, command, outcome] { writer.string(text) }
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> CommandRecord {
        let time = try reader.varint()
        let by = try reader.string()
        let command = try reader.string()
        return CommandRecord(time: time, by: by, command: command, outcome: try reader.string())
    }
}

extension RunRecord {
    /// Appends an audit entry, and drops the oldest entries if a limit is exceeded.
    package mutating func addCommand(_ record: CommandRecord) {
        recentCommands.append(record)
        if recentCommands.count > CommandRecord.countMax {
            recentCommands.removeFirst(recentCommands.count - CommandRecord.countMax)
        }
        // Limit the total size, because the run record is rewritten whenever the status changes.
        while recentCommands.reduce(0, { $0 + $1.outcome.utf8.count }) > 2 * CommandRecord.outcomeBytesMax {
            recentCommands.removeFirst()
        }
    }

    /// Returns a copy with a new status. The audit entries are preserved.
    package func transitioned(
        to status: StoredRunStatus, since: UInt64, detail: String = "", failure: FailureRecord? = nil
    ) -> RunRecord {
        var next = self
        (next.status, next.statusChangedAt, next.detail, next.failure) = (status, since, detail, failure)
        (next.openOperations, next.diagnosis) = ([], RunDiagnosis())
        if status.hasEnded { (next.crashWakeCount, next.pendingCommand) = (0, nil) }
        if status != .completed { next.output = nil }
        if status.hasEnded { next.deferredCancellation = nil }
        if status == .running, deferredCancellation == nil { next.closer = nil }
        next.isStalledByInput = false
        return next
    }
}
