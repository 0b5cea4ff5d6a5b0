import ApusActorCore
import ApusBase

/// The stored data that some work on a shard is about to read.
package enum Footprint: Hashable, Sendable {
    /// The data that describes an actor without loading it.
    case summary(ActorAddress)
    /// The data that loads an actor, or the evidence that the address is vacant.
    case activation(ActorAddress)
    /// The data that loads the actor with an ID.
    case wake(ActorID)
    /// A blob's description, and its chunk at `offset`, if one is given.
    case blob(String, of: ActorID, offset: Int?)
    /// An actor's items in a range of identifiers, up to about `bytes` bytes.
    case items(ItemSpace, of: ActorID, from: [UInt8], through: [UInt8]? = nil, bytes: Int = .max)
    /// The next messages of a long queue.
    case messages(LanePage, of: ActorID)

    func includes(_ other: Footprint) -> Bool {
        if case .summary(let address) = other, self == .activation(address) { return true }
        return self == other
    }
}

/// Whether a footprint can be read without waiting.
package enum Residency: Sendable {
    case cached
    /// Cached data shows that the state store has neither the actor nor its tombstone.
    case absent
    case uncached
}

/// Moves stored data into the page cache, so that a shard can read it without waiting for the disk.
package protocol Prefetcher: AnyObject, Sendable {
    /// Examines a footprint without waiting.
    func residency(of footprint: Footprint, in partition: PartitionID) -> Residency
    /// Whether the partition's state store is open and no other thread is using it.
    func isAvailable(_ partition: PartitionID) -> Bool
    /// Reads a footprint in the background, and then calls `done` on any thread, even if the read has failed.
    func prefetch(_ footprint: Footprint, in partition: PartitionID, done: @escaping @Sendable () -> Void)
}
