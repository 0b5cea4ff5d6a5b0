import ApusBase

/// The causes of a rollback that a management command has started.
extension FailureRecord {
    /// The failure type that represents a cancellation. It cannot be the name of a Swift type.
    static let cancellationType: String = RollbackCommand.cancel.rawValue

    package static func cancellation(_ message: String) -> FailureRecord {
        FailureRecord(type: cancellationType, message: message)
    }

    /// Whether this represents a cancellation instead of an error.
    package var isCancellation: Bool { type == Self.cancellationType }

    /// Whether this represents a `PendingCommand`, which neither fails nor cancels the run.
    package var isPostponedCommand: Bool { RollbackCommand(rawValue: type) != nil && !isCancellation }
}
