/// An entry that changes the meaning of the operation, branch or iteration that contains it.
package enum ScopeMark: Hashable, Sendable {
    /// The workflow gets no result from this part, so all of its rollbacks are due (W164, W280).
    case noResult(reason: String)
    /// An operator has abandoned this iteration (W157).
    case skipped(reason: String)
}

/// The format stores a mark as a failed `attempt` scope. Its reserved type is not the name of a Swift type,
/// which distinguishes it from a user's scope of the same name.
extension ScopeMark {
    private static let noResultType: String = "(no result)"
    private static let skippedType: String = "(skipped)"

    init?(stored failure: FailureRecord) {
        if failure.isMarker(Self.noResultType) {
            self = .noResult(reason: failure.message)
        } else if failure.isMarker(Self.skippedType) {
            self = .skipped(reason: failure.message)
        } else {
            return nil
        }
    }

    /// The form in which the history stores and shows this mark.
    package var stored: FailureRecord {
        switch self {
        case .noResult(let reason): FailureRecord(type: Self.noResultType, message: reason)
        case .skipped(let reason): FailureRecord(type: Self.skippedType, message: reason)
        }
    }
}
