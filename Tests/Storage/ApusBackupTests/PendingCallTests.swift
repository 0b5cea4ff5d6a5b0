import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@Suite("The pending calls of a restored run")
struct PendingCallTests {
    private let call = SentMessage(target: "depot/a", partition: 1, number: 1)
    private let dueRollback = HistoryOperation.rollback(
        .retrying(at: 1), attempts: 0, log: AttemptLog(), startedAt: 0)

    private var start: SentMessage {
        var start: SentMessage = call
        start.request = ChildStart(input: Array("null".utf8), rollsBack: true).request
        return start
    }

    /// Resolves a history in which each operation is below the previous one.
    private func resolve(_ operations: HistoryOperation...) throws -> [HistoryOperation] {
        var image = ActorImage()
        for (depth, operation) in operations.enumerated() {
            let path = HistoryPath([.name("reserve")] + Array(repeating: .iteration(0), count: depth))
            let entry = HistoryEntry(
                sequence: UInt64(depth + 1), path: path, recordedAt: 1, operation: operation)
            image.items.append(
                .init(.history, id: TurnOperation.itemID(entry.sequence), body: entry.encoded()))
        }
        return try image.resolvingPendingCalls().items.map { try HistoryEntry.decode($0.body).operation }
    }

    @Test("A pending call or start is dropped together with its rollback")
    func pendingCallIsDropped() throws {
        for sent in [call, start] {
            #expect(try resolve(.call(sent, deadline: nil, .waiting), .unstartedRollback).isEmpty)
        }
    }

    @Test("A call in doubt stays in doubt, and keeps its rollback")
    func doubtStays() throws {
        let doubt = HistoryOperation.call(call, deadline: nil, .inDoubt(reason: "interrupted"))
        #expect(try resolve(doubt, .unstartedRollback) == [doubt, .unstartedRollback])
    }

    @Test("A rollback that awaits a pending call or start is not forgotten")
    func dueRollbackStays() throws {
        let started: CallState = .answered(ReplyRecord.encode(.output(Payload(ChildStart.startedResponse))))
        let child = try resolve(.call(start, deadline: nil, .waiting), dueRollback)
        #expect(child == [.call(start, deadline: nil, started), dueRollback])
        let action = try resolve(.call(call, deadline: nil, .waiting), dueRollback)
        let doubt: CallState = .inDoubt(reason: "the actor was restored without the response to this call")
        #expect(action == [.call(call, deadline: nil, doubt), dueRollback])
    }
}
