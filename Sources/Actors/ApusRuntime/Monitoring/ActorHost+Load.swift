import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage

extension ActorHost {
    package func busiest(limit: Int) async -> LoadDocument {
        var documents: [LoadDocument] = []
        for shard in shards { documents.append(await shard.executor.run { shard.topLoad(limit: limit) }) }
        return LoadDocument(merging: documents, limit: limit)
    }
}

extension Shard {
    fileprivate func topLoad(limit: Int) -> LoadDocument {
        let node = store.identity.node
        let now = time.clock.reading().monotonic
        let active = liveActors.values.compactMap { actor in
            actor.slot.load.entry(partition: actor.partition.id, node: node, at: now).map { (actor, $0) }
        }
        return LoadDocument(
            actors: active.sorted { $0.1.load > $1.1.load }.prefix(limit).map { actor, entry in
                var entry = entry
                entry.kind = actor.address.kind.name
                entry.key = actor.address.key.parts
                return entry
            },
            partitions: partitions.values.compactMap {
                $0.meter.load.entry(partition: $0.id, node: node, at: now)
            })
    }
}
