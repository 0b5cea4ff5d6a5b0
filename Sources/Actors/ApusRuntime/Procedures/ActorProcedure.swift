import ApusBase

/// An operation on a whole actor, such as its activation. A procedure is stateless and runs on the shard. It
/// only sequences calls to the actor's parts, run and lifecycle.
protocol ActorProcedure {
    var actor: LiveActor { get }
}

extension ActorProcedure {
    var address: ActorAddress { actor.address }
    var shard: Shard { actor.shard }
    var partition: OwnedPartition { actor.partition }
    var parts: ActorParts { actor.parts }
    var run: ActorRun { actor.run }

    /// Removes a deactivating actor from memory once its records are committed and applied.
    func unloadWhenCommitted() { actor.whenCommitted { partition.actors.unload(actor) } }
}
