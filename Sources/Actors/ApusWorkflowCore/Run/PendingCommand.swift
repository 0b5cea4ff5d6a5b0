import ApusBase

/// A command that waits for the rollbacks of its plan.
///
/// A compensation is a closure in the run's code, so it can only be found by replaying the history that the
/// command is about to discard.
package struct PendingCommand: Hashable, Sendable {
    package enum Action: Hashable, Sendable {
        /// Rewinds the run to the operation with the given path.
        case rewind(to: String)
        /// Restarts the run with the given JSON input, or with its current input if `input` is nil.
        case restart(input: [UInt8]?)
        /// Returns the run to the status that it had before `recover` retried its owed rollbacks.
        indirect case resume(SavedStatus)
    }

    private enum ActionTag {
        static let rewind: UInt8 = 0
        static let restart: UInt8 = 1
        static let resume: UInt8 = 2
        /// Precedes the tag of an action that has options.
        static let options: UInt8 = 3
        /// Precedes `options` if the command discards messages. Requires format version 11.
        static let discardsMessages: UInt8 = 4
    }

    package var action: Action
    /// The sequence numbers of the compensations that must run before the command.
    package var rollbacks: Set<UInt64>
    package var options: RepeatOptions

    package init(_ action: Action, after rollbacks: Set<UInt64>, options: RepeatOptions = RepeatOptions()) {
        self.options = options
        self.action = action
        self.rollbacks = rollbacks
    }

    package var name: String {
        switch action {
        case .rewind: RollbackCommand.rewind.rawValue
        case .restart: RollbackCommand.restart.rawValue
        case .resume: RollbackCommand.recover.rawValue
        }
    }

    func write(to writer: inout ByteWriter) {
        if options.discardsMessages { writer.byte(ActionTag.discardsMessages) }
        if options.rollsBack || options.abandons {
            writer.byte(ActionTag.options)
            writer.bool(options.rollsBack)
            writer.bool(options.abandons)
        }
        switch action {
        case .resume(let saved):
            writer.byte(ActionTag.resume)
            saved.write(to: &writer)
        case .rewind(let path):
            writer.byte(ActionTag.rewind)
            writer.string(path)
        case .restart(let input):
            writer.byte(ActionTag.restart)
            writer.optional(input) { $0.blob($1) }
        }
        writer.varint(rollbacks.count)
        for sequence in rollbacks.sorted() { writer.varint(sequence) }
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> PendingCommand {
        let action: Action
        var options = RepeatOptions()
        var tag: UInt8 = try reader.byte()
        let discardsMessages: Bool = tag == ActionTag.discardsMessages
        if discardsMessages { tag = try reader.byte() }
        if tag == ActionTag.options {
            options = RepeatOptions(rollsBack: try reader.bool(), abandons: try reader.bool())
            tag = try reader.byte()
        }
        options.discardsMessages = discardsMessages
        switch tag {
        case ActionTag.resume: action = .resume(try SavedStatus(from: &reader))
        case ActionTag.rewind: action = .rewind(to: try reader.string())
        case ActionTag.restart:
            action = .restart(input: try reader.optional { reader throws(WireError) in try reader.blob() })
        default: throw .unknown(what: "pending command", value: UInt64(tag))
        }
        var rollbacks: Set<UInt64> = []
        for _ in 0..<(try reader.count("compensations", limit: .max)) {
            rollbacks.insert(try reader.varint())
        }
        return PendingCommand(action, after: rollbacks, options: options)
    }
}

extension RunRecord {
    /// The reason for which the workflow is paused, or nil if it is not paused.
    package var pauseReason: String? {
        if status == .paused { return detail }
        return savedStatus?.status == .paused ? savedStatus?.detail : nil
    }
}

/// The part of a run's record that a retry of its owed rollbacks replaces, and then restores.
package struct SavedStatus: Hashable, Sendable {
    package private(set) var status: StoredRunStatus
    private(set) var since: UInt64
    private(set) var detail: String
    let failure: FailureRecord?
    let output: [UInt8]?
    let openOperations: [ActiveOperation]

    package init(of record: RunRecord) {
        // A replay derives every other status again.
        let isKept: Bool = record.status.hasEnded || record.status == .paused
        status = isKept ? record.status : .running
        since = record.statusChangedAt
        detail = isKept ? record.detail : ""
        failure = record.failure
        output = record.output
        openOperations = record.openOperations
    }

    /// Pauses or resumes the workflow, unless it has ended.
    mutating func change(to status: StoredRunStatus, detail: String = "", at time: Timestamp) {
        guard !self.status.hasEnded else { return }
        self.status = status
        self.detail = detail
        since = time.rawValue
    }

    fileprivate init(from reader: inout ByteReader) throws(WireError) {
        status = try reader.tag("run status")
        since = try reader.varint()
        detail = try reader.string()
        failure = try reader.optional(FailureRecord.readWithMarkedValue)
        output = try reader.optional { reader throws(WireError) in try reader.blob() }
        openOperations = try ActiveOperation.readAll(&reader)
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.byte(status.rawValue)
        writer.varint(since)
        writer.string(detail)
        writer.optional(failure) { $1.writeWithMarkedValue(to: &$0) }
        writer.optional(output) { $0.blob($1) }
        writer.varint(openOperations.count)
        for operation in openOperations { operation.write(to: &writer) }
    }
}
