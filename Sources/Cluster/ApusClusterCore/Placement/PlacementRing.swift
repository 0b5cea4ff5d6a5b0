import ApusBase

/// A consistent hashing ring. Each node has a number of points on the ring that is proportional to its
/// weight. The partitions' starting positions are spaced evenly around the ring.
struct PlacementRing {
    static let pointsPerNode = 32.0
    static let pointsMax = 512

    private var points: [(hash: UInt64, node: Int)] = []
    private let partitionCount: Int

    /// Creates a ring in which `weights[i]` is the weight of `nodes[i]`. A node with weight 0 has no points.
    init(_ ring: HashRing, nodes: [NodeID], weights: [Double]) {
        partitionCount = ring.partitionCount
        let total = weights.reduce(0, +)
        let weighted = Double(weights.count { $0 > 0 })
        for (index, node) in nodes.enumerated() where weights[index] > 0 {
            let wanted = Self.pointsPerNode * weights[index] * weighted / total
            for number in 0..<max(1, min(Self.pointsMax, Int(wanted.rounded()))) {
                points.append((Self.hash(ring, node.rawValue, UInt64(number)), index))
            }
        }
        points.sort { ($0.hash, $0.node) < ($1.hash, $1.node) }
    }

    /// Hashes two values with the cluster's seed.
    static func hash(_ ring: HashRing, _ a: UInt64, _ b: UInt64) -> UInt64 {
        var writer = ByteWriter(capacity: 16)
        writer.fixed(a)
        writer.fixed(b)
        return SipHash24.hash(writer.bytes, key: ring.seed)
    }

    /// Returns the node indices clockwise from the partition's start. A node appears once for each of its
    /// points.
    func walk(from partition: Int) -> some Sequence<Int> {
        let start = UInt64(partition) &* (UInt64.max / UInt64(partitionCount))
        let first: Int = points.prefixCount { $0.hash < start }
        return points.indices.lazy.map { points[(first + $0) % points.count].node }
    }
}
