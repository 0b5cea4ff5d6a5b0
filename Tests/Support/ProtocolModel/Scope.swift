/// The bounds that keep the model's state space finite.
package struct Scope: Hashable, Sendable {
    /// The number of nodes, either 2 or 3.
    package var nodeCount: UInt8 = 3
    /// How many of the nodes are members of the ISR at the beginning; node 0 owns epoch 1.
    package var memberCount: UInt8 = 2
    /// The number of ISR members that a commit needs, at most `memberCount`.
    package var inSyncMin: UInt8 = 1
    /// The highest epoch that the control plane grants.
    package var epochsMax: UInt8 = 3
    /// The maximum number of log entries, up to `Log.capacity`.
    package var logLength: UInt8 = 2
    /// How many different values clients write, up to 15.
    package var valuesMax: UInt8 = 3
    /// The maximum number of messages in flight, up to `MessageBag.capacity`.
    package var messagesMax: UInt8 = 2

    /// The maximum number of requests to add a member. Without this limit, members could leave and rejoin
    /// forever.
    package var additionsMax: UInt8 = 1

    // The following limits count faults across all nodes, not per node.
    package var crashesMax: UInt8 = 1
    package var wipesMax: UInt8 = 0
    /// The number of disk images that may be taken and restored.
    package var imagesMax: UInt8 = 0
    /// Whether a disk may be rolled back to an image from its latest incarnation. The incarnation check (R15)
    /// cannot detect this, but the log check (R20) can. The model applies R20 only if this is true, to show
    /// that all other scopes are safe without it.
    package var restoresSameIncarnation = false
    /// The number of times a disk may silently lose the tail of its log.
    package var lostTailsMax: UInt8 = 0
    package var journalErrorsMax: UInt8 = 0

    package init() {}

    /// Returns a copy of the scope with `change` applied.
    package func with(_ change: (inout Scope) -> Void) -> Scope {
        var scope = self
        change(&scope)
        return scope
    }
}
