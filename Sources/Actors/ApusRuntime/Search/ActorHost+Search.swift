import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Searches the partitions that this node owns.
extension ActorHost: ActorSearching {
    package var attributeSchemas: [String: AttributeSchema] { shards[0].kinds.mapValues(\.attributeSchema) }

    package func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        let compiled = try CompiledSearch(search, attributeSchemas)
        let attention = try search.filter.attentionReason().map {
            AttentionFilter(reason: $0, kinds: shards[0].kinds, now: shards[0].time.clock.reading().wall)
        }
        if search.groupsByTarget, attention?.reason != .undelivered {
            throw .validation("grouping by target needs the filter attention=undelivered", field: "group")
        }
        let owned: [PartitionID] = try await readablePartitions()
        let usesRuns = search.usesRuns
        let live = try await PartitionVisit.run(in: owned, of: shards) { partition in
            Result { usesRuns ? try partition.liveEntries(compiled) : [] }
        }
        let found: IndexSearch
        do {
            found = try await searchReaders.perform { [store] in
                var found = IndexSearch(compiled, attention: attention)
                for (partition, entries) in live {
                    try found.search(store.index(of: partition), live: entries.get()) { actor in
                        StoredItems(store: store, actor: actor, partition: partition)
                    }
                }
                return found
            }
        } catch { throw listingError(error) }
        var result = try await page(of: found.page.positions, search)
        result.count = found.counter?.count ?? 0
        result.groups = found.counter?.groups ?? [:]
        result.unindexedCount = found.unindexedCount
        result.searchedPartitions = owned.count
        result.partitionCount = ring.partitionCount
        guard await confirmReads(owned) else { throw .moved }
        return result
    }

    /// Builds a result page from the matching positions. Omits actors that were destroyed after they matched.
    private func page(
        of positions: [SearchPosition], _ search: ActorSearch
    ) async throws(ActorError) -> SearchResult {
        var result = SearchResult()
        let wanted = positions.prefix(search.limit)
        let texts = try await describe(wanted.map(\.address), fields: search.filter.fields)
        result.hits = zip(wanted, texts).compactMap { position, text in
            text.map { SearchResult.Hit(position: position, description: $0) }
        }
        if texts.count < positions.count { result.nextPosition = positions[texts.count - 1] }
        return result
    }
}

extension OwnedPartition {
    /// Returns index entries for the actors whose in-memory run status differs from the stored status.
    ///
    /// To keep steps cheap, a run stores its status only when its wake time changes or it hibernates.
    fileprivate func liveEntries(_ compiled: CompiledSearch) throws -> [IndexEntry] {
        let kinds = compiled.search.filter.kinds
        let onlyStatus = compiled.search.needsOnlyCounts
        var entries: [IndexEntry] = []
        for slot in actors.allSlots {
            guard let actor = slot.actor, !actor.run.status.hasEnded, actor.isCreated,
                actors.statusOverride(of: actor.id) == nil,
                kinds.isEmpty || kinds.contains(actor.address.kind.name)
            else { continue }
            if actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
            let current = RunFacts(actor.run.record, parking: actor.parking)
            let stored = RunFacts(actor.commit.run)
            guard onlyStatus ? current.status != stored.status : current != stored else { continue }
            entries.append(
                IndexEntry(
                    id: actor.id, address: actor.address, createdAt: actor.createdAt, run: current,
                    attributes: compiled.usesAttributes ? actor.parts.attributes.record : nil))
        }
        let problems = actors.incompatibleActors.merging(actors.unreadableActors.mapValues(\.parking)) { $1 }
        return try entries + problems.compactMap { try entry(ofUnreadable: $0, $1) }
    }

    /// Returns the index entry of an actor whose data cannot be read. Its parked status exists only in
    /// memory.
    private func entry(ofUnreadable actor: ActorID, _ parking: Parking) throws -> IndexEntry? {
        guard let stored = try shard.store.actor(actor, in: id), let run = try stored.runRecord(),
            var entry = IndexEntry(stored, attributes: try shard.store.attributeItem(of: actor, in: id))
        else { return nil }
        entry.run = RunFacts(run, parking: run.parking ?? parking)
        return entry
    }
}
