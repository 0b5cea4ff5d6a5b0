import ApusBase

/// The current step, error and waits of a run, for explanations and search. Replay never reads them.
package struct RunDiagnosis: Hashable, Sendable {
    /// A branch that has failed while its join or race continues.
    package struct FailedBranch: Hashable, Sendable {
        package var path: String
        package var failure: FailureRecord

        package init(path: String, failure: FailureRecord) {
            self.path = path
            self.failure = failure
        }
    }

    /// The maximum length of each list.
    package static let countMax = 64
    /// The maximum size of an error message or of the description of a wait.
    package static let textBytesMax = 512

    /// The name of the current operation, or of the step that made the run fail; empty if there is none.
    package var step = ""
    /// The last error of `step` or, if it has none, the error of a failed branch.
    package var error: FailureRecord?
    /// Descriptions of the running steps and pending waits. Empty unless there is more than one.
    package var waits: [String] = []
    package var omittedWaitCount: UInt64 = 0
    package var failedBranches: [FailedBranch] = []
    package var omittedBranchCount: UInt64 = 0
    /// The addresses of the actors whose runs this run waits for.
    package var awaitedRuns: [String] = []

    package init() {}

    package var isEmpty: Bool {
        step.isEmpty && error == nil && waits.isEmpty && failedBranches.isEmpty && awaitedRuns.isEmpty
    }

    /// Finds the step whose error failed the run. The diagnosis is empty if the error did not come from a
    /// step.
    /// - Parameter thrower: The path of that step, if the error names it.
    init(of failure: FailureRecord, thrownBy thrower: String?, in history: WorkflowCore) {
        let failed = history.entries.compactMap { entry -> (entry: HistoryEntry, cause: FailureRecord)? in
            guard case .step(.failed(let cause, _), _, _, _) = entry.operation else { return nil }
            return (entry, cause)
        }
        let latest = failed.sorted {
            ($0.entry.recordedAt, $0.entry.sequence) > ($1.entry.recordedAt, $1.entry.sequence)
        }
        let candidates = latest.prefix(Self.countMax)
        let named = candidates.first { $0.entry.path.description == thrower }
        let origin = named ?? candidates.first { failure.quotes(step: $0.entry.path) }
        guard let origin else { return }
        step = origin.entry.path.name
        error = origin.cause.abridged
    }

    func write(to writer: inout ByteWriter) {
        writer.string(step)
        writer.optional(error) { $1.write(to: &$0) }
        for texts in [waits, awaitedRuns] {
            writer.varint(texts.count)
            for text in texts { writer.string(text) }
        }
        writer.varint(failedBranches.count)
        for branch in failedBranches {
            writer.string(branch.path)
            branch.failure.write(to: &writer)
        }
        writer.varint(omittedWaitCount)
        writer.varint(omittedBranchCount)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        step = try reader.string()
        error = try reader.optional { reader throws(WireError) in try FailureRecord.read(&reader) }
        for _ in 0..<(try reader.count("waits", limit: Self.countMax)) {
            waits.append(try reader.string())
        }
        for _ in 0..<(try reader.count("awaited runs", limit: Self.countMax)) {
            awaitedRuns.append(try reader.string())
        }
        for _ in 0..<(try reader.count("failed branches", limit: Self.countMax)) {
            let path = try reader.string()
            failedBranches.append(FailedBranch(path: path, failure: try FailureRecord.read(&reader)))
        }
        omittedWaitCount = try reader.varint()
        omittedBranchCount = try reader.varint()
        guard !isEmpty else { throw .invalid("the diagnosis of a run is empty") }
    }
}

extension FailureRecord {
    /// Whether the message names a step. This is the only evidence in the stored failure of a branch or a
    /// rollback, whose formats have no field for the step, and in a user's error that wraps a step's error.
    fileprivate func quotes(step path: HistoryPath) -> Bool {
        message.prefix(bytes: 16 << 10).contains("step \"\(path)\"")
    }

    /// A copy whose type and message are truncated to `RunDiagnosis.textBytesMax`.
    var abridged: FailureRecord {
        FailureRecord(
            type: type.prefix(bytes: RunDiagnosis.textBytesMax),
            message: message.prefix(bytes: RunDiagnosis.textBytesMax))
    }
}

extension HistoryPath {
    /// The operation's own name, without the scopes and loop iterations around it.
    package var name: String {
        for case .name(let name) in components.reversed() { return name }
        return ""
    }
}
