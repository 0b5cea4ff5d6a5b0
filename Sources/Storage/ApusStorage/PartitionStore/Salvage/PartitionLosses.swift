import ApusBase

/// The ways in which a salvaged partition may differ from the acknowledged one.
///
/// Each actor of the partition is either salvaged exactly or listed in `actors`. The only exception is an
/// actor whose name no longer exists anywhere, and `mayLackUnnamedActors` is then true (D107).
package struct PartitionLosses: Hashable, Sendable {
    /// What became of an actor that could not be salvaged with certainty.
    package enum Fate: String, CaseIterable, Sendable {
        /// Some of its data is damaged, so it was omitted.
        case lost
        /// Some of its data is damaged, and it was kept at the operator's request.
        case doubtful
        /// Some of its data is damaged, so an older version was taken from another source.
        case restored
        /// It is consistent, but may lack its latest changes.
        case stale
    }

    package var actors: [ActorAddress: Fate] = [:]
    package var mayLackUnnamedActors: Bool = false
    /// Whether the partition-level items, such as the messages in transit, were damaged, and are
    /// omitted or older than the actors.
    package var lacksPartitionItems: Bool = false

    package init() {}

    package var isEmpty: Bool { self == PartitionLosses() }
}
