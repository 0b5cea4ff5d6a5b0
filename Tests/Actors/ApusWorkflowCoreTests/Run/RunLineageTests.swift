import ApusWorkflowCore
import Testing

@Suite("Restarts and rewinds of a run")
struct RunLineageTests {
    @Test("A run record stores restarts and rewinds")
    func recordStoresRestartsAndRewinds() throws {
        var run = RunRecord(status: .running, since: 5, startedAt: 4)
        run.lineage.rewind(to: 17)
        #expect(try RunRecord.decode(run.encoded()) == run)
        run.lineage.restart(after: run, at: 9, from: 30)
        #expect(try RunRecord.decode(run.encoded()) == run)
        let golden: [UInt8] = [
            4, 2, 5, 0, 0, 0, 4, 0, 0, 0, 1, 30, 0, 1, 2, 4, 9, 0, 1, 1, 17,
        ]
        #expect(try RunRecord.decode(golden) == run.withEarlierRules)
        #expect(run.transitioned(to: .failed, since: 10).lineage == run.lineage)
        #expect(run.lineage.previous?.endedAt == 9)
    }

    @Test("A step recorded before a rewind keeps its idempotency key")
    func stepKeepsKeyAcrossRewind() {
        var lineage = RunLineage()
        #expect(lineage.newStepKeySeed(runName: [1]) == [1])
        lineage.rewind(to: 10)
        lineage.rewind(to: 20)
        #expect(lineage.stepKeySeed(runName: [1], sequence: 9) == [1])
        let names = Set([
            lineage.stepKeySeed(runName: [1], sequence: 9), lineage.stepKeySeed(runName: [1], sequence: 10),
            lineage.newStepKeySeed(runName: [1]),
        ])
        #expect(names.count == 3)
        #expect(lineage.stepKeySeed(runName: [1], sequence: 25) == lineage.newStepKeySeed(runName: [1]))
    }
}
