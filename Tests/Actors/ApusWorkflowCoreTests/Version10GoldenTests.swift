import Testing

@testable import ApusWorkflowCore

@Suite("The encodings of format version 10")
struct Version10GoldenTests {
    @Test("A run record of version 16 has its golden bytes")
    func runRecord() throws {
        var run = RunRecord(status: .completed, since: 9, startedAt: 8)
        run.rollbackRetryTime = 7
        let version15: [UInt8] = [9, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1] + repeatElement(0, count: 24)
        let version16: [UInt8] = [1, 1, 1, 7]
        let golden: [UInt8] = [16] + version15 + version16 + [0, 0]
        #expect(run.encoded() == golden)
        #expect(try RunRecord.decode(golden) == run)
        // Release 0.11 wrote this for a run that followed its earlier rules.
        let earlier: [UInt8] = [16] + version15 + [0, 1, 7, 0, 0]
        #expect(try RunRecord.decode(earlier) == run.withEarlierRules)
        #expect(run.withEarlierRules.encoded() == earlier)
    }

    @Test("A run record with the earlier rules and no later member has a version that release 0.11 accepts")
    func runRecordWithEarlierRules() throws {
        var run = RunRecord(status: .completed, since: 9, startedAt: 8).withEarlierRules
        #expect(run.encoded() == [9, 9, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1] + repeatElement(0, count: 19))
        #expect(try RunRecord.decode(run.encoded()) == run)
        run.diagnosis.step = "s"
        #expect(run.encoded().first == 10)
        #expect(try RunRecord.decode(run.encoded()) == run)
    }
}

extension RunRecord {
    /// The record as it is decoded from a version before 16.
    var withEarlierRules: RunRecord {
        var record: RunRecord = self
        record.hasEarlierRules = true
        return record
    }
}
