/// The party that has closed a run (W167).
///
/// A closed run is no problem once it has ended, and bulk commands do not repeat its work. It stays closed
/// until its workflow runs again.
package enum RunCloser: UInt8, Sendable {
    /// An operator has cancelled the run after its failure.
    case `operator` = 1
    /// The parent has compensated or ended this child run. Only the parent may repeat the child's work, but
    /// it can permit `recover` for a child that has failed.
    case parent
    /// The parent has received this child's failure, and may have continued with a fallback. An operator can
    /// still repeat the work by naming the child.
    case notifiedParent

    package var name: String {
        switch self {
        case .operator: "operator"
        case .parent, .notifiedParent: "parent"
        }
    }
}

extension RunRecord {
    /// Whether the run is a failed child whose parent may have continued with a fallback. The parent does not
    /// notify every such child, but it decides about the children that it has closed.
    package var mayBeReplaced: Bool { workflowStatus == .failed && links.parent != nil && closer != .parent }
}

extension RunCore {
    package mutating func markClosed(by closer: RunCloser) {
        record.closer = closer
        isChanged = true
    }
}
