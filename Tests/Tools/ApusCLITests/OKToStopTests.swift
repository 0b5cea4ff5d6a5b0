import ApusCLI
import ApusProtocol
import Testing

@Suite("Whether a node can stop") struct OKToStopTests {
    /// Asks node 1, with a single partition.
    private func reason(
        voters: [UInt64] = [1, 2, 3], voterTarget: Int = 3, inSync: [UInt64], factor: Int = 2,
        inSyncMin: Int = 1, others: Set<UInt64>, isOutdated: Bool? = nil
    ) -> String? {
        var cluster = ClusterDocument(member: true)
        cluster.node = 1
        cluster.voters = voters
        cluster.voterTarget = voterTarget
        cluster.replicationFactor = factor
        cluster.inSyncMin = inSyncMin
        cluster.isOutdated = isOutdated
        var partition = PartitionsDocument.Partition()
        partition.inSync = inSync
        return ClusterText.reasonNotToStop(
            cluster, PartitionsDocument(partitions: [partition]), others: others)
    }

    @Test("A node can stop exactly if it takes neither the majority nor a required replica with it")
    func everyClusterOfFourNodes() {
        let subsets: [[UInt64]] = (0..<16).map { bits in (1...4).filter { bits >> ($0 - 1) & 1 == 1 } }
        for voters in subsets where voters.count == 3 {
            for inSync in subsets {
                for running in subsets where !running.contains(1) {
                    for minimum in 1...2 {
                        let others = Set(running)
                        let losesMajority = voters.contains(1) && others.intersection(voters).count < 2
                        let losesWrites = inSync.contains(1) && others.intersection(inSync).count < minimum
                        let found = reason(
                            voters: voters, inSync: inSync, factor: 3, inSyncMin: minimum, others: others)
                        #expect((found != nil) == (losesMajority || losesWrites))
                    }
                }
            }
        }
    }

    @Test("A node that cannot reach a majority does not guess")
    func unknownStateForbidsStopping() {
        #expect(reason(inSync: [1, 2], others: [2, 3]) == nil)
        #expect(reason(inSync: [1, 2], others: [2, 3], isOutdated: true)?.contains("unknown") == true)
    }

    @Test("A node does not wait for redundancy that the settings exclude")
    func settingsWithoutRedundancy() {
        #expect(reason(voters: [1], voterTarget: 1, inSync: [1], factor: 1, others: [2, 3]) == nil)
        #expect(reason(inSync: [1, 2], inSyncMin: 2, others: [2, 3]) == nil)
        #expect(reason(voters: [1], inSync: [1, 2], others: [2, 3])?.contains("majority") == true)
    }
}
