import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Turns without a shard")
struct TurnRunnerTests {
    private let host: FakeHost

    init() throws {
        host = try FakeHost(Workshops())
        host.parts.database.migrate(isInterrupted: false, host) { #expect($0 == nil) }
        // Stores the initial state, as the creation of a real actor does.
        host.result(of: "add", "0")
    }

    @Test("All effects of a turn share one record")
    func allEffectsOfATurnShareOneRecord() throws {
        let before = host.records.count
        host.result(of: "everything")
        #expect(host.records.count == before + 1)
        #expect(host.turnsRecorded.last?.posts.count == 1)
        #expect(host.result(of: "tools") == "1")
        let next = try host.reactivated()
        #expect(next.result(of: "count") == "1")
        #expect(next.parts.queues.mailbox.count == 1)
        #expect(next.parts.events.retainedEvents.last("finished", count: 2).count == 1)
        #expect(next.parts.wakeTime == host.now + .seconds(60))
    }

    /// The outbox is validated last. If it rejects the turn, no other component may have applied its changes.
    @Test("A rejected effect rolls back all parts")
    func aRejectedEffectRollsBackAllParts() {
        host.isOutboxFull = true
        let before = host.records.count
        #expect(host.result(of: "everything") == "outbox.full")
        #expect(host.records.count == before)
        #expect(host.result(of: "count") == "0")
        #expect(host.result(of: "tools") == "0")
        #expect(host.parts.queues.mailbox.count == 0)
        #expect(host.parts.events.retainedEvents.last("finished", count: 2).isEmpty)
        #expect(host.parts.schedules.table.isEmpty)
    }

    @Test("Pending operations count toward the size limit")
    func pendingOperationsCountTowardTheSizeLimit() {
        host.addToCommit([.set(.input, [UInt8](repeating: 0, count: RecordAdmission.turnBytesMax))])
        #expect(host.result(of: "add", "1") == "message.too_large")
        #expect(host.result(of: "count") == "0")
    }

    @Test("A failed hook reports its error and records nothing")
    func aFailedHookReportsItsErrorAndRecordsNothing() {
        var reported: (any Error)?
        let turn = host.turns.performHook("onWake", failed: { reported = $0 }, { throw CancellationError() })
        #expect(turn == nil)
        #expect(reported is CancellationError)
    }

    @Test("Callers see only actor errors")
    func callersSeeOnlyActorErrors() {
        struct Secret: Error {}
        #expect(host.turns.publicError(Secret(), of: "a test") == .internalError)
        #expect(host.turns.publicError(ActorError.overloaded, of: "a test") == .overloaded)
    }

    @Test("Parts do not retain their host")
    func partsDoNotRetainTheirHost() throws {
        var other: FakeHost? = try FakeHost(Workshops())
        weak let weakHost = other
        weak let weakParts = other?.parts
        other?.result(of: "plan", "1", key: "k")
        other = nil
        #expect(weakHost == nil)
        #expect(weakParts == nil)
    }
}
