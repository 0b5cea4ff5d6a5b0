import ApusBase
import Testing

@testable import ApusWorkflowCore

@Suite("The stored forms of doubts and unknown outcomes")
struct DoubtFormatTests {
    private func entry(_ operation: HistoryOperation) -> HistoryEntry {
        HistoryEntry(sequence: 1, path: HistoryPath([.name("a")]), recordedAt: 2, operation: operation)
    }

    @Test("Release 0.11 reads a step in doubt as one whose retry never comes")
    func stepInDoubt() throws {
        let doubt: HistoryEntry = entry(.step(.inDoubt, attempts: 1, log: AttemptLog(), startedAt: 1))
        let retry = StepState.retrying(at: 7_258_118_400_000_000)
        #expect(
            doubt.encoded() == entry(.step(retry, attempts: 1, log: AttemptLog(), startedAt: 1)).encoded())
        #expect(try HistoryEntry.decode(doubt.encoded()) == doubt)
    }

    @Test("Release 0.11 reads a call in doubt as one that waits", arguments: [false, true])
    func callInDoubt(hasRequest: Bool) throws {
        var sent = SentMessage(target: "vault/v", partition: 1, number: 2)
        var stored: SentMessage = sent
        if hasRequest { sent.request = SentMessage.Request(name: "take", argument: Array("3".utf8)) }
        stored.request = SentMessage.Request(
            name: hasRequest ? "(in doubt)take\ncut\noff" : "(in doubt)\ncut\noff",
            argument: Array((hasRequest ? "3" : "null").utf8))
        let doubt: HistoryEntry = entry(.call(sent, deadline: nil, .inDoubt(reason: "cut\noff")))
        #expect(doubt.encoded() == entry(.call(stored, deadline: nil, .waiting)).encoded())
        #expect(try HistoryEntry.decode(doubt.encoded()) == doubt)
    }

    @Test("An unknown outcome that no failure implies needs version 21")
    func storedUnknownOutcome() throws {
        var log = AttemptLog()
        log.append(AttemptRecord(startedAt: 1, endedAt: 2, failure: FailureRecord(type: "E", message: "")))
        log.setUnknownOutcome(true)
        let step: HistoryEntry = entry(.step(.started, attempts: 1, log: log, startedAt: 1))
        let bytes: [UInt8] = step.encoded()
        #expect(bytes.first == 21 && bytes.suffix(3) == [1, 1, 3])
        #expect(try HistoryEntry.decode(bytes) == step)
    }

    @Test("A failed step stores its single attempt with version 24")
    func singleAttemptIsStored() throws {
        let failure = FailureRecord(type: "Declined", message: "")
        let failed = HistoryOperation.step(
            .failed(failure, timedOut: false), attempts: 1, log: AttemptLog(), startedAt: 1)
        #expect(failed.notingLimit(isSingleAttempt: false) == failed)
        let step: HistoryEntry = entry(failed.notingLimit(isSingleAttempt: true))
        let bytes: [UInt8] = step.encoded()
        #expect(bytes.first == 24 && bytes.contains([0, 1, 1, 2] as [UInt8]))
        #expect(try HistoryEntry.decode(bytes).operation.isFailedSingleAttempt)
    }

    @Test("A pending command stores that it discards messages")
    func discardedMessagesAreStored() throws {
        let options = RepeatOptions(rollsBack: true, discardsMessages: true)
        let command = PendingCommand(.rewind(to: "a"), after: [4], options: options)
        var writer = ByteWriter(capacity: 16)
        command.write(to: &writer)
        #expect(writer.bytes == [4, 3, 1, 0, 0, 1, 97, 1, 4])
        var reader = ByteReader(writer.bytes)
        #expect(try PendingCommand.read(&reader) == command)
    }

    @Test(
        "The failures of an older entry imply its unknown outcome",
        arguments: [
            ("HTTPStatusError", "POST http://bank/pay returned 504: later", true),
            ("HTTPStatusError", "POST http://bank/pay returned 429", false),
            ("HTTPCallError", "cannot connect: refused", false),
            ("HTTPCallError", "the request timed out", true),
            ("ProcessDied", "", true), ("Declined", "", false),
        ])
    func impliedUnknownOutcome(type: String, message: String, isUnknown: Bool) {
        let failure = FailureRecord(type: type, message: message)
        let log = AttemptLog(failures: [AttemptRecord(startedAt: 1, endedAt: 2, failure: failure)])
        #expect(log.hasUnknownOutcome == isUnknown)
    }
}
