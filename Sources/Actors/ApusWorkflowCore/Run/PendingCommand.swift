import ApusBase

/// A rewind or a restart that waits until the steps that it interrupted have been compensated.
///
/// A compensation is a closure in the run's code, so it can only be found by replaying the history that the
/// command is about to discard.
package struct PendingCommand: Hashable, Sendable {
    package enum Action: Hashable, Sendable {
        /// Rewinds the run to the operation with the given path.
        case rewind(to: String)
        /// Restarts the run with the given JSON input, or with its current input if `input` is nil.
        case restart(input: [UInt8]?)
    }

    private enum ActionTag {
        static let rewind: UInt8 = 0
        static let restart: UInt8 = 1
    }

    private static let rewindName: String = "rewind"
    private static let restartName: String = "restart"
    /// The possible values of `name`.
    static let names: [String] = [rewindName, restartName]

    package var action: Action
    /// The sequence numbers of the compensations that must run before the command.
    package var rollbacks: Set<UInt64>

    package init(_ action: Action, after rollbacks: Set<UInt64>) {
        self.action = action
        self.rollbacks = rollbacks
    }

    package var name: String {
        switch action {
        case .rewind: Self.rewindName
        case .restart: Self.restartName
        }
    }

    func write(to writer: inout ByteWriter) {
        switch action {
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
        switch try reader.byte() {
        case ActionTag.rewind: action = .rewind(to: try reader.string())
        case ActionTag.restart:
            action = .restart(input: try reader.optional { reader throws(WireError) in try reader.blob() })
        case let tag: throw .unknown(what: "pending command", value: UInt64(tag))
        }
        var rollbacks: Set<UInt64> = []
        for _ in 0..<(try reader.count("compensations", limit: .max)) {
            rollbacks.insert(try reader.varint())
        }
        return PendingCommand(action, after: rollbacks)
    }
}
