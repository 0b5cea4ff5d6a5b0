import ApusBase

/// Identifies a sender and a target by a hash of their addresses, so that it stays small for a message
/// that is not in memory. It is never stored, and a collision only delays a response.
package struct MessageRoute: Hashable, Sendable {
    private let hash: Int

    package init(from sender: ActorAddress, to target: ActorAddress) {
        var hasher = Hasher()
        hasher.combine(sender)
        hasher.combine(target)
        hash = hasher.finalize()
    }
}
