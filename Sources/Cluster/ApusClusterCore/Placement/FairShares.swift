/// Computes how many replicas each node should hold.
///
/// Shares are proportional to weight, with two caps. A node holds at most one replica of a partition, and a
/// zone holds no more than is needed to reach the replication factor. Any excess is divided among the other
/// nodes or zones by weight.
struct FairShares {
    /// The fair number of replicas, by node index.
    let replicasPerNode: [Double]
    /// The maximum number of replicas of one partition in one zone.
    let replicasPerZoneMax: Int
    /// The replication factor, limited by the number of usable nodes.
    let replicasPerPartition: Int

    /// Computes the shares. `weights` and `zones` are indexed by node. A node with weight 0 gets no replicas,
    /// and zones are numbered from 0.
    init(weights: [Double], zones: [Int], partitions: Int, replicationFactor: Int) {
        let zoneCount = (zones.max() ?? -1) + 1
        var nodesByZone = Array(repeating: [Int](), count: zoneCount)
        for node in weights.indices where weights[node] > 0 { nodesByZone[zones[node]].append(node) }
        let nodeCount = nodesByZone.reduce(0) { $0 + $1.count }
        replicasPerPartition = min(replicationFactor, nodeCount)
        var perZone = 1
        while nodesByZone.reduce(0, { $0 + min(perZone, $1.count) }) < replicasPerPartition { perZone += 1 }
        replicasPerZoneMax = perZone

        let zoneShares = Self.distribute(
            Double(replicasPerPartition * partitions),
            weights: nodesByZone.map { $0.reduce(0) { $0 + weights[$1] } },
            limits: nodesByZone.map { Double(min(perZone, $0.count) * partitions) })
        var copies = Array(repeating: 0.0, count: weights.count)
        for (zone, nodes) in nodesByZone.enumerated() {
            let shares = Self.distribute(
                zoneShares[zone], weights: nodes.map { weights[$0] },
                limits: nodes.map { _ in Double(partitions) })
            for (node, share) in zip(nodes, shares) { copies[node] = share }
        }
        self.replicasPerNode = copies
    }

    /// Divides `total` by weight. A share that would exceed its limit is capped, and the remainder is divided
    /// again.
    static func distribute(_ total: Double, weights: [Double], limits: [Double]) -> [Double] {
        var shares = Array(repeating: 0.0, count: weights.count)
        var open = weights.indices.filter { weights[$0] > 0 }
        var rest = total
        while !open.isEmpty, rest > 0 {
            let weight = open.reduce(0) { $0 + weights[$1] }
            let full = open.filter { rest * weights[$0] / weight >= limits[$0] }
            if full.isEmpty {
                for index in open { shares[index] = rest * weights[index] / weight }
                break
            }
            for index in full {
                shares[index] = min(limits[index], rest)
                rest -= shares[index]
            }
            open.removeAll(where: full.contains)
        }
        return shares
    }
}
