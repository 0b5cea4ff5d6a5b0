/// The recent map deltas, from which a voter serves incremental updates. It is derived from the Raft log, so
/// it is not replicated.
package struct MapLog: Hashable, Sendable {
    /// The maximum number of `MapChange` values to retain.
    package let changesMax: Int
    private var deltas: [MapDelta] = []
    private var changeCount = 0

    package init(changesMax: Int = 1 << 14) { self.changesMax = changesMax }

    package mutating func append(_ update: MapUpdate) {
        switch update {
        case .snapshot:
            deltas.removeAll()
            changeCount = 0
        case .delta(let delta):
            // If a version is missing, discard the older deltas, because they can no longer bring a node up
            // to date.
            if let last = deltas.last, last.to != delta.from {
                deltas.removeAll()
                changeCount = 0
            }
            deltas.append(delta)
            changeCount += delta.changes.count
            var surplus = 0
            while changeCount > changesMax, surplus < deltas.count {
                changeCount -= deltas[surplus].changes.count
                surplus += 1
            }
            deltas.removeFirst(surplus)
        }
    }

    /// Returns the deltas that bring a node from `version` to `map`. If those deltas are no longer retained,
    /// returns a snapshot of `map`.
    package func updates(after version: MapVersion, of map: ClusterMap) -> [MapUpdate] {
        if version == map.version { return [] }
        // Search from the end, because each change is sent to every node, and most need only the last delta.
        guard deltas.last?.to == map.version, let first = deltas.lastIndex(where: { $0.from == version })
        else { return [.snapshot(map)] }
        return deltas[first...].map { .delta($0) }
    }
}
