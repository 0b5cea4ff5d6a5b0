import ApusBase
import ApusWorkflowCore
import Testing

@Suite("The error values of branches and runs")
struct ErrorValueGoldenTests {
    private let failure = FailureRecord(type: "E", message: "m", value: ErrorValue(type: "M.E", json: [49]))
    private let failureBytes: [UInt8] = [1, 0xFE, 1, 69, 1, 109, 3, 77, 46, 69, 1, 49]

    private func entry(_ failure: FailureRecord) -> HistoryEntry {
        let branch = BranchRecord(name: "a", outcome: .failed(failure))
        return HistoryEntry(
            sequence: 1, path: HistoryPath([.name("j")]), recordedAt: 2, operation: .join([branch]))
    }

    @Test("A branch needs history entry 18 only for a value")
    func branchKeepsValue() throws {
        let bytes = entry(failure).encoded()
        #expect(bytes.first == 18 && Array(bytes.suffix(failureBytes.count)) == failureBytes)
        #expect(try HistoryEntry.decode(bytes) == entry(failure))
        #expect(entry(failure.withoutValue).encoded().first == 5)
    }

    @Test("A run record keeps the value of its error")
    func runKeepsValue() throws {
        let record = RunRecord(status: .failed, since: 2, failure: failure, startedAt: 1)
        let bytes = record.encoded()
        #expect(bytes.starts(with: [16, 10, 2, 0, 1] + failureBytes))
        #expect(try RunRecord.decode(bytes) == record)
    }
}
