/// The effect of an operation that has a rollback, as the owner of its run reports it.
package enum RollbackState: String, CaseIterable, Sendable {
    /// The rollback has failed or was abandoned, so the effect remains until an operator settles it.
    case owed
    /// The operation or its run has failed or was cancelled, and the effect was left in place.
    case notRolledBack
    /// The rollback is due or in progress.
    case rollingBack
    /// The stored data does not prove any other state.
    case unknown
    case rolledBack
    /// The effect is a part of the run's work.
    case kept
    /// The operation is still in progress, or has had no effect.
    case notApplicable

    /// The words that the inspector also uses, or nil if there is nothing to report.
    package var title: String? {
        switch self {
        case .owed: "rollback owed"
        case .notRolledBack: "not rolled back"
        case .rollingBack: "rolling back"
        case .unknown: "rollback unknown"
        case .rolledBack: "rolled back"
        case .kept: "kept"
        case .notApplicable: nil
        }
    }
}
