import ApusWorkflowCore
import Testing

@Suite("The stored forms of rollback states and marks")
struct RollbackStatusTests {
    private static func entry(_ operation: HistoryOperation) -> HistoryEntry {
        HistoryEntry(sequence: 1, path: HistoryPath([.name("a")]), recordedAt: 2, operation: operation)
    }

    private static func step(_ state: StepState) -> HistoryOperation {
        .step(state, attempts: 3, log: AttemptLog(), startedAt: 4)
    }

    private static func rollback(_ status: RollbackStatus) -> HistoryOperation {
        .rollback(status, attempts: 3, log: AttemptLog(), startedAt: 4)
    }

    private static func failure(_ type: String) -> FailureRecord { FailureRecord(type: type, message: "why") }

    @Test("Each state is stored as the failure that earlier releases write and read")
    func statesKeepTheirBytes() throws {
        let forms: [(state: HistoryOperation, released: HistoryOperation)] = [
            (
                Self.rollback(.deferred(reason: "why")),
                Self.rollback(.failed(Self.failure("(deferred)"), timedOut: false))
            ),
            (
                Self.step(.commitPending(value: [0x37], reason: "why")),
                Self.step(.uncommitted(value: [0x37], Self.failure("commit pending")))
            ),
            (.mark(.noResult(reason: "why")), .attempt(Self.failure("(no result)"))),
            (.mark(.skipped(reason: "why")), .attempt(Self.failure("(skipped)"))),
        ]
        for (state, released) in forms {
            let bytes: [UInt8] = Self.entry(released).encoded()
            #expect(Self.entry(state).encoded() == bytes)
            #expect(try HistoryEntry.decode(bytes).operation == state)
        }
    }
}
