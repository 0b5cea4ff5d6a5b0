/// The part of a timeline that concerns one node's partitions.
///
/// If every node read the files of all nodes, the cluster's reads would grow with the square of its size.
/// Only the *reviewer*, which is the owner of partition 0, therefore audits the whole timeline. Another node
/// reads the files in its scope and the reviewer's heartbeat. It audits the whole timeline only to find its
/// scope, and while it has no proof that the reviewer uses the same folder (D66).
struct AuditScope {
    private let timeline: Timeline
    private let reviewer: UInt64
    /// The epochs of the node's partitions. A takeover adds a former owner, so it ends the scope.
    private let epochs: [Int: UInt64]
    /// This node, and the former owners whose segments a restore of its partitions may need.
    private var nodes: Set<UInt64>
    /// The generations of `nodes`, and this node's current generation when they were listed.
    private var listing: (names: [Generation.Name], generation: Generation.Name)?

    /// Finds a node's scope in a catalog of all nodes. Returns nil if the node is the reviewer, or if the
    /// catalog has no reviewer.
    init?(of node: UInt64, shipping entries: [Int: Generation.Entry], in catalog: Catalog) {
        guard entries[0] == nil, let last = catalog.currentChain(of: 0)?.lastGeneration else { return nil }
        timeline = catalog.timeline
        reviewer = last.node
        epochs = entries.mapValues(\.epoch)
        nodes = Self.shippers(of: entries, in: catalog).union([node])
    }

    /// Reads the scope's generations that had not ended before `start`.
    /// - Returns: Nil if the node must audit the whole timeline instead.
    mutating func catalog(
        shipping entries: [Int: Generation.Entry], in generation: Generation.Name,
        since start: UInt64, at now: UInt64
    ) async throws -> Catalog? {
        guard epochs == entries.mapValues(\.epoch) else { return nil }
        let heartbeats = try await timeline.heartbeats(of: [generation.node, reviewer])
        guard let mark = heartbeats[reviewer]?.marks[0], now <= mark.completeAt &+ Timeline.silenceMax
        else { return nil }
        let names: [Generation.Name]
        if let listing, listing.generation == generation {
            names = listing.names
        } else {
            names = try await Catalog.generationNames(in: timeline, heartbeats: heartbeats)
            listing = (names.filter { nodes.contains($0.node) }, generation)
        }
        let catalog = try await Catalog(
            timeline, chainsSince: start, among: names.filter { nodes.contains($0.node) },
            heartbeats: heartbeats)
        // Only a new listing distinguishes a lost generation from one that retention has deleted.
        guard catalog.lostGenerations.isEmpty else { return nil }
        nodes = Self.shippers(of: entries, in: catalog).union([generation.node])
        return catalog
    }

    private static func shippers(of entries: [Int: Generation.Entry], in catalog: Catalog) -> Set<UInt64> {
        let chains: [Catalog.Chain] = entries.keys.compactMap(catalog.currentChain)
        return Set(chains.flatMap(\.startPositions.keys).map(\.node))
    }
}
