import ApusBase

/// The membership updates to piggyback on outgoing messages. It keeps only the latest update per node, and
/// sends the least transmitted first (SWIM, 4.1).
struct BroadcastQueue: Sendable {
    private struct Entry: Comparable {
        var update: GossipUpdate
        var transmissions: Int
        /// The insertion order. It breaks ties in favor of newer updates.
        var order: UInt64

        static func < (a: Self, b: Self) -> Bool { (a.transmissions, b.order) < (b.transmissions, a.order) }
        static func == (a: Self, b: Self) -> Bool { a.order == b.order }
    }

    private var entries: [NodeID: Entry] = [:]
    private var nextOrder: UInt64 = 0

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    /// Queues an update, replacing any update about the same node.
    mutating func add(_ rumour: GossipUpdate) {
        entries[rumour.node] = Entry(update: rumour, transmissions: 0, order: nextOrder)
        nextOrder += 1
    }

    mutating func remove(_ node: NodeID) { entries[node] = nil }

    /// Returns up to `count` updates to attach to a message, excluding any update about `node`. Removes an
    /// update once it has been sent `transmissionsMax` times.
    mutating func take(_ count: Int, transmissionsMax: Int, besides node: NodeID) -> [GossipUpdate] {
        guard !entries.isEmpty, count > 0 else { return [] }
        // Select the first `count` entries without sorting the queue, which can have one entry per node.
        var chosen: [Entry] = []
        for entry in entries.values where entry.update.node != node {
            if chosen.count >= count {
                guard let last = chosen.last, entry < last else { continue }
                chosen.removeLast()
            }
            let place = chosen.lastIndex { $0 < entry }.map { $0 + 1 } ?? 0
            chosen.insert(entry, at: place)
        }
        for entry in chosen {
            let sent = entry.transmissions + 1
            entries[entry.update.node]?.transmissions = sent
            if sent >= transmissionsMax { entries[entry.update.node] = nil }
        }
        return chosen.map(\.update)
    }
}
