import ApusWorkflowCore
import Testing

@Suite("The stored form of irreversible steps")
struct IrreversibleFormatTests {
    @Test("The phase of a step has its golden bytes in entry version 23")
    func entryHasGoldenBytes() throws {
        let log = AttemptLog(failures: [], phase: .lookingUp)
        let entry = HistoryEntry(
            sequence: 1, path: HistoryPath([.name("a")]), recordedAt: 2,
            operation: .step(.started, attempts: 1, log: log, startedAt: 2))
        let head: [UInt8] = [23, 1, 1, 0, 1, 97, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0]
        let step: [UInt8] = [OperationKind.step.rawValue, 1, 2, 0, 0, 0, 0, 0]
        #expect(entry.encoded() == head + step + [1, 2, 3])
        #expect(try HistoryEntry.decode(head + step + [1, 2, 3]) == entry)
        #expect(throws: (any Error).self) { try HistoryEntry.decode(head + step + [1, 3, 3]) }
    }

    @Test("The start of a child after reversible work has its golden bytes")
    func childCallHasGoldenBytes() throws {
        let golden: [UInt8] = [1] + [UInt8](repeating: 0, count: 24) + [5, 1, 0x31]
        let call = try ChildCall.decode(golden)
        #expect(call.request == .startAfterReversibleWork(input: [0x31]) && call.encoded() == golden)
    }

    @Test("A deferred cancellation and a reversible child have their golden bytes in run record 19")
    func recordHasGoldenBytes() throws {
        var record = RunRecord(status: .running, since: 1, startedAt: 1)
        record.firstCountedEntry = 1
        let earlier: [UInt8] = record.encoded()
        record.deferredCancellation = DeferredCancellation(cause: "c", rollsBack: true)
        record.isReversibleChild = true
        let golden: [UInt8] = [19] + earlier.dropFirst().dropLast(2) + [1, 1, 99, 1, 1, 0, 0]
        #expect(record.encoded() == golden)
        #expect(try RunRecord.decode(golden) == record)
    }
}
