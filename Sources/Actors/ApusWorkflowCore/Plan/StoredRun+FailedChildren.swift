/// Decides whether an operator may continue a failed child that its parent has closed (W167).
///
/// The child and its parent must both agree. A rollback in either means that their order may be refunded.
extension StoredRun {
    /// Whether this run has failed without reversing anything.
    package var isContinuableChild: Bool { record.status == .failed && !hasBegunRollback }

    /// Whether the failed children that this run has started may continue.
    package var permitsChildRecovery: Bool {
        let isReversing: Bool = record.status == .rollingBack || record.pendingCommand != nil
        return record.closer == nil && !isReversing && !hasBegunRollback
    }

    /// Whether the history has the start of a child. A restart or a rewind discards it, together with the
    /// rollbacks of the child's order.
    package func hasStarted(child address: String) -> Bool {
        history.entries.contains { $0.operation.startedChild == address }
    }

    private var hasBegunRollback: Bool {
        if record.owedRollbackCount > 0 { return true }
        return Rollbacks(in: history).all.contains { history.recordedOperation(at: $0) != .unstartedRollback }
    }
}
