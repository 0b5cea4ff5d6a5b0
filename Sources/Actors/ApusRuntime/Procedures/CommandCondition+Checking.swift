import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension CommandCondition {
    /// Returns the outcome of a command that must be skipped, or `nil` if the actor meets the condition.
    ///
    /// Call it in the shard job that applies the command, before that job wakes the actor. A request that
    /// has to wait starts again from routing, and is therefore checked again.
    func violation(by actor: DescribedActor) throws -> SteeringOutcome? {
        if skipsKept, try actor.isRetentionExempt() { return .kept }
        if let runID, try runID != actor.runRecord()?.identifier(of: actor.id) {
            return .skipped("the run was restarted or the actor was replaced")
        }
        guard let filter else { return nil }
        let shard = actor.partition.shard
        if let reason = try filter.attentionReason(),
            try !AttentionFilter(reason: reason, kinds: shard.kinds, now: shard.reading.wall).matches(actor)
        {
            return .skipped("the actor no longer matches the filter")
        }
        var search = ActorSearch(filter)
        search.now = actor.partition.now(shard.reading).rawValue
        var compiled = try CompiledSearch(search, shard.kinds.mapValues(\.attributeSchema))
        var entry = try actor.indexEntry()
        let test = compiled.filter(for: actor.address.kind.name)
        let status = entry.run.status
        if test?.matches(entry) == true { return nil }
        // A step that keeps failing alternates between `running` and `retrying`, so match either status.
        if status == StoredRunStatus.running.name, entry.run.error != nil {
            entry.run.status = StoredRunStatus.retrying.name
            if test?.matches(entry) == true { return nil }
        }
        // A run that retries its owed rollbacks also matches the status of its workflow.
        if let run = try actor.runRecord(), run.savedStatus != nil, status == run.status.name {
            entry.run.status = run.workflowStatus.name
            if test?.matches(entry) == true { return nil }
        }
        let hasOtherStatus = test?.includes(status: status) == false
        return .skipped(
            hasOtherStatus ? "the run is now \(status)" : "the actor no longer matches the filter")
    }
}

extension DescribedActor {
    /// Builds a search index entry from the actor's current data.
    fileprivate func indexEntry() throws -> IndexEntry {
        switch self {
        case .live(let actor):
            if actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
            return IndexEntry(
                id: id, address: address, createdAt: actor.createdAt,
                run: RunFacts(actor.run.record, parking: actor.parking),
                attributes: actor.parts.attributes.record)
        case .stored(let actor, let partition):
            let attributes = try store.attributeItem(of: id, in: partition.id)
            guard var entry = IndexEntry(actor, attributes: attributes) else {
                throw ActorError.internalError
            }
            if let run = try runRecord() {
                entry.run = RunFacts(run, parking: run.parking ?? partition.actors.statusOverride(of: id))
            }
            return entry
        }
    }
}
