/// The causes of a rollback that a management command has started.
extension FailureRecord {
    /// The failure type that represents a cancellation. It cannot be the name of a Swift type.
    static let cancellationType: String = "cancelled by hand"
    /// The type of a cancellation whose failed compensations are retried. It needs format version 7.
    static let recoveredCancellationType: String = "cancelled by hand, then recovered"

    /// Whether this represents a cancellation instead of an error.
    package var isCancellation: Bool { type == Self.cancellationType || isRecoveredCancellation }

    /// Whether the run had already ended with this cancellation before its rollback was retried.
    package var isRecoveredCancellation: Bool { type == Self.recoveredCancellationType }

    /// Whether this represents a postponed rewind or restart, which neither fails nor cancels the run.
    package var isPostponedCommand: Bool { PendingCommand.names.contains(type) }
}
