import ApusBase
import Testing

@testable import ApusBackup
@testable import ApusStorage

@Suite("The report of a recovery")
struct RecoveryReportTests {
    @Test(
        "D302: a backup that both contradicts the other sources and fills their gaps causes a warning",
        arguments: [false, true], [false, true])
    func mixedHistoriesWarn(contradicts: Bool, fillsGap: Bool) throws {
        let ring = try #require(HashRing(partitionCount: 2, seed: (1, 2)))
        let backup = RecoverySource(backup: "restored", ring: ring)
        var survived = RecoveredPartition()
        survived.divergentSources = contradicts ? [backup.path] : []
        var lost = RecoveredPartition()
        lost.usedSources = fillsGap ? [backup.path] : []
        var report = RecoveryReport(warnings: [])
        report.partitions = [PartitionID(0): survived, PartitionID(1): lost]
        report.addOmissions(from: [backup])
        let warnings: [String] = report.summary.filter { $0.contains("mixes two histories") }
        #expect(warnings.count == (contradicts && fillsGap ? 1 : 0))
        #expect(warnings.allSatisfy { $0.contains("partition 1") && $0.contains("--cluster") })
    }
}
