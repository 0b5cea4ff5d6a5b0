/// Safety rules that tests and simulations disable to verify that they detect the resulting bugs. Always
/// empty in production, and never stored.
package struct DisabledRules: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8
    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Disables R4: any node that is up can be promoted.
    package static let promoteFromInSyncOnly = DisabledRules(rawValue: 1 << 0)
    /// Disables R8: an addition to the in-sync set checks only the node ID, not the incarnation, disk or
    /// revision.
    package static let identitiesInChanges = DisabledRules(rawValue: 1 << 1)
    /// Disables R11: a node keeps its ownership when it registers a new disk.
    package static let ownershipBoundToStore = DisabledRules(rawValue: 1 << 2)
    /// Disables R12: a node stays in sync when it registers a new disk.
    package static let inSyncBoundToStore = DisabledRules(rawValue: 1 << 3)
    /// Disables R15: a disk that was rolled back can register.
    package static let rejectRolledBackDisks = DisabledRules(rawValue: 1 << 4)
    /// Disables R19: a node that is declared down leaves every in-sync set that has another live member.
    package static let onlyOwnerShrinksInSync = DisabledRules(rawValue: 1 << 5)
}
