import Apus
import ApusWorkflowCore
import Foundation
import Testing

@Suite struct ErrorDescriptionTests {
    private enum CardError: LocalizedError {
        case declined, unknown

        var errorDescription: String? { self == .declined ? "The card has expired." : nil }
    }

    @Test("A failure's message is the error as Swift prints it, because workflows compare it")
    func messageIsPrintedError() {
        #expect(FailureRecord(describing: CardError.declined).message == "declined")
        #expect(FailureRecord(describing: CardError.unknown).message == "unknown")
    }

    @Test("The log's summary ends with the description")
    func summaryHasDescription() {
        let failure: FailureRecord = FailureRecord(withDescriptionOf: CardError.declined)
        #expect(failure.summary == "CardError: declined: The card has expired.")
        #expect(FailureRecord(withDescriptionOf: CardError.unknown).summary == "CardError: unknown")
    }

    @Test("Only a record with a description has the newer encoding", arguments: [nil, "", "expired"])
    func descriptionSelectsEncoding(description: String?) throws {
        let failure: FailureRecord = FailureRecord(type: "", message: "no", errorDescription: description)
        let run: RunRecord = RunRecord(status: .failed, since: 1, failure: failure, startedAt: 1)
        #expect(try RunRecord.decode(run.encoded()) == run)

        let log: AttemptLog = AttemptLog(failures: [AttemptRecord(startedAt: 1, endedAt: 2, failure: failure)]
        )
        let operations: [HistoryOperation] = [
            .step(.completed(value: []), attempts: 2, log: log, startedAt: 1),
            .step(.uncommitted(value: [], failure), attempts: 1, log: AttemptLog(), startedAt: 1),
            .rollback(.failed(failure, timedOut: false), attempts: 1, log: log, startedAt: 1),
            .turn(.failed(failure)), .join([BranchRecord(name: "a", outcome: .failed(failure))]),
        ]
        for operation in operations {
            let entry: HistoryEntry = HistoryEntry(
                sequence: 1, path: HistoryPath([.name("a")]), recordedAt: 2, operation: operation)
            #expect((entry.encoded().first == 14) == (description != nil))
            #expect(try HistoryEntry.decode(entry.encoded()) == entry)
        }
    }
}
