import Testing

@testable import ApusWorkflowCore

@Suite("The encodings of closed runs and their parents")
struct ClosedRunGoldenTests {
    @Test(
        "A run record of version 17 has its golden bytes",
        arguments: zip([RunCloser.operator, .parent, .notifiedParent], [1, 2, 3] as [UInt8]))
    func runRecordEncodingIsStable(closer: RunCloser, tag: UInt8) throws {
        var run = RunRecord(status: .failed, since: 9, startedAt: 8)
        run.closer = closer
        run.endingChildren = [SentMessage(target: "c", partition: 3, number: 7)]
        let version16: [UInt8] =
            [10, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1] + repeatElement(0, count: 24) + [1, 1, 0]
        let version17: [UInt8] = [1, tag, 1, 1, 99, 3, 0, 0, 0, 7]
        let golden: [UInt8] = [17] + version16 + version17 + [0, 0]
        #expect(run.encoded() == golden)
        #expect(try RunRecord.decode(golden) == run)
    }

    @Test("A run record of version 18 has its golden bytes")
    func destroyedRunEncodingIsStable() throws {
        var run = RunRecord(status: .cancelled, since: 9, startedAt: 8)
        run.firstCountedEntry = 5
        run.isBeingDestroyed = true
        let version17: [UInt8] =
            [11, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1] + repeatElement(0, count: 24) + [1, 1, 0] + [0, 0]
        let golden: [UInt8] = [18] + version17 + [1, 5, 1] + [0, 0]
        #expect(run.encoded() == golden)
        #expect(try RunRecord.decode(golden) == run)
    }

    @Test("The request that closes a child has its golden bytes")
    func closingCallEncodingIsStable() throws {
        let golden: [UInt8] = [1] + repeatElement(0, count: 24) + [4]
        let call = try ChildCall.decode(golden)
        #expect(call.request == .close)
        #expect(call.encoded() == golden)
    }
}
