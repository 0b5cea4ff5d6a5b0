import Testing

@testable import ApusWorkflowCore

@Suite("The encodings of format version 8")
struct Version8GoldenTests {
    private let path: HistoryPath = HistoryPath([.name("a")])

    @Test("An owed rollback has its golden bytes")
    func owedRollback() throws {
        let work = OwedWork(RollbackReference(id: 4, operation: path), messages: [7], isPerMessage: true)
        var owed = OwedRollback(work, failure: FailureRecord(type: "E", message: "m"), at: 9)
        owed.input = [49]
        owed.idempotencyKey = "k"
        let golden: [UInt8] = [1, 4, 1, 0, 1, 97, 1, 7, 1, 1, 69, 1, 109, 9, 1, 1, 49, 0, 1, 1, 107, 0]
        #expect(owed.encoded() == golden)
        #expect(try OwedRollback.decode(golden) == owed)
    }

    @Test("History entries of version 16 have their golden bytes")
    func historyEntries() throws {
        var sent = SentMessage(target: "k", partition: 0, number: 3)
        sent.request = SentMessage.Request(name: "q", argument: [49])
        let head: [UInt8] = [16, 1, 1, 0, 1, 97, 2, 0, 0, 0, 0, 0, 0, 0, 0]
        let tails: [HistoryOperation: [UInt8]] = [
            .processed: [18], .send(sent): [8, 1, 107, 0, 0, 0, 0, 3, 1, 1, 113, 1, 49],
        ]
        for (operation, tail) in tails {
            let entry = HistoryEntry(sequence: 1, path: path, recordedAt: 2, operation: operation)
            #expect(entry.encoded() == head + tail)
            #expect(try HistoryEntry.decode(head + tail) == entry)
        }
    }

    @Test("A released message needs entry version 18, which keeps it apart from an answered one")
    func releasedMessage() throws {
        let entry = HistoryEntry(sequence: 1, path: path, recordedAt: 2, operation: .release(message: 7))
        let head: [UInt8] = [18, 1, 1, 0, 1, 97, 2, 0, 0, 0, 0, 0, 0, 0, 0, 6, 7]
        #expect(entry.encoded() == head + [1])
        #expect(try HistoryEntry.decode(head + [1]) == entry)
        #expect(try HistoryEntry.decode(head + [0]).operation == .completion(message: 7))
    }

    @Test("A run record of version 14 has its golden bytes")
    func runRecord() throws {
        var run = RunRecord(status: .rollingBack, since: 9, startedAt: 8)
        run.owedRollbackCount = 1
        run.lastOwedRollback = 4
        run.lastAcceptedInput = 2
        let saved = SavedStatus(of: RunRecord(status: .completed, since: 7, startedAt: 8))
        run.pendingCommand = PendingCommand(
            .resume(saved), after: [4], options: RepeatOptions(rollsBack: true))
        let golden: [UInt8] = [
            14, 6, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            1, 3, 1, 0, 2, 9, 7, 0, 0, 0, 0, 1, 4, 0, 0, 0, 0, 0, 1, 4, 2, 0, 0, 0,
        ]
        #expect(try RunRecord.decode(run.encoded()) == run)
        #expect(try RunRecord.decode(golden) == run.withEarlierRules)
    }
}
