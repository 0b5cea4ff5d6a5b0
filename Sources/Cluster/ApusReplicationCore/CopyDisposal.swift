/// The treatment of a node's copy of a partition when a snapshot replaces it or the partition has moved.
package enum CopyDisposal: Hashable, Sendable {
    /// The copy followed the owner until the partition moved.
    case delete
    /// The owner has all commits, but the copy was absent or damaged, so their contents were not compared. It
    /// stays for a limited time, in case the owner's disk has silently lost a write.
    case keepBriefly
    /// The copy may have commits that the owner lacks. Only an operator deletes it (R212).
    case setAside
}
