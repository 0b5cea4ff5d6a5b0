import ApusProtocol
import Testing

@Suite("The fixture's check for a balanced cluster")
struct BalanceCheckTests {
    /// Returns 30 partitions that are at their targets, which repeat the given lists.
    private func document(_ targets: [UInt64]...) -> PartitionsDocument {
        let partitions: [PartitionsDocument.Partition] = (0..<30).map { index in
            var partition = PartitionsDocument.Partition()
            partition.targets = targets[index % targets.count]
            partition.inSync = partition.targets.sorted()
            partition.owner = partition.targets.first
            return partition
        }
        return PartitionsDocument(partitions: partitions)
    }

    @Test("A cluster is not balanced between two plans, or before a planned copy has started")
    func pauseInRebalancingIsNotBalance() {
        #expect(!document([1, 2], [2, 1]).isBalanced(nodeCount: 3))
        #expect(!document([1, 2], [1, 3], [2, 3]).isBalanced(nodeCount: 3))
        #expect(!document([1, 2], [2, 1], [3, 1]).isBalanced(nodeCount: 3))
        var even = document([1, 2], [2, 3], [3, 1])
        #expect(even.isBalanced(nodeCount: 3))
        even.partitions[0].inSync = [1, 3]
        #expect(!even.isBalanced(nodeCount: 3))
    }
}
