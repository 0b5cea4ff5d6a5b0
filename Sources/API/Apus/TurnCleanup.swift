import ApusBase

/// The cleanup that the agent library adds to every kind, because any workflow can delegate to sub-agents.
package protocol SubAgentCleanup {
    /// Stops the unfinished tasks of a run that was cancelled.
    static func stopSubAgents<Definition>(in turn: inout Turn<Definition>) throws
    /// Destroys the sub-agents that the actor has created, and stops its tasks in the others.
    static func destroySubAgents<Definition>(in turn: inout Turn<Definition>) throws
}

/// Connects the turns that end a run or an actor to the agent library, which this module cannot import.
package enum TurnCleanup {
    /// Whether an earlier turn has destroyed the actor, so that `onDestroy` has already run (W287).
    @TaskLocal package static var followsDestruction: Bool = false

    /// The agent library declares this conformance, so it is nil in a program without that library.
    static var subAgents: (any SubAgentCleanup.Type)? { (Self.self as Any.Type) as? any SubAgentCleanup.Type }
}

extension Turn {
    /// Calls an action of the actor at an address after the turn commits. The call does not count toward the
    /// limits of a turn, because an actor can have any number of sub-agents.
    package mutating func cleanUp<Output>(with call: ActionCall<Output>, at target: ActorAddress) throws {
        var post = OutgoingPost(oneWay: try OutgoingCall(call, of: target))
        post.isAwaitedByRollback = false
        effects.cleanupPosts.append(post)
    }

    /// Destroys the actor at an address after the turn commits, outside the limits of a turn.
    package mutating func cleanUp(byDestroying target: ActorAddress) {
        effects.cleanupPosts.append(OutgoingPost(oneWay: OutgoingCall(.destroy, of: target)))
    }
}
