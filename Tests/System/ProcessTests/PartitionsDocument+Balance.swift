import ApusClusterCore
import ApusProtocol

extension PartitionsDocument {
    /// Returns whether the planner has nothing left to move in a cluster of equal, healthy nodes.
    ///
    /// A growing cluster is rebalanced in several plans, and every partition is at its targets between two of
    /// them. Only the nodes' shares show whether another plan will follow.
    func isBalanced(nodeCount: Int) -> Bool {
        let areAtTargets = partitions.allSatisfy {
            $0.owner == $0.targets.first && Set($0.inSync) == Set($0.targets) && $0.learners.isEmpty
        }
        let hasEvenOwners = Self.isEven(partitions.compactMap(\.owner), nodeCount: nodeCount)
        let hasEvenReplicas = Self.isEven(partitions.flatMap(\.targets), nodeCount: nodeCount)
        return areAtTargets && hasEvenOwners && hasEvenReplicas
    }

    /// Returns whether every node occurs equally often in `holders`, within the planner's tolerance.
    private static func isEven(_ holders: [UInt64], nodeCount: Int) -> Bool {
        let share = Double(holders.count) / Double(nodeCount)
        let tolerance = share * Planner.Limits.production.hysteresis
        let allowed = (share - tolerance).rounded(.down)...(share + tolerance).rounded(.up)
        let counts: [Int] = Dictionary(grouping: holders) { $0 }.values.map(\.count)
        return counts.count == nodeCount && counts.allSatisfy { allowed.contains(Double($0)) }
    }
}
