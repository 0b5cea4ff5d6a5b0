import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("The outbox and events without a shard")
struct OutboxAndEventTests {
    private let host: FakeHost

    init() throws { host = try FakeHost(Workshops()) }

    @Test("Only the declared number of events is retained")
    func onlyTheDeclaredNumberOfEventsIsRetained() throws {
        for number in 1...3 { host.result(of: "announce", "\(number)") }
        #expect(host.turnsRecorded.last?.broadcasts.map(\.event) == ["finished", "progressed"])
        #expect(host.fakeStorage.items(in: .event).count == 2)
        let retained = try host.reactivated().parts.events.retainedEvents.last("finished", count: 10)
        #expect(retained.map { Payload($0.payload).text } == ["2", "3"])
    }

    @Test("Undelivered messages accumulate across activations")
    func undeliveredMessagesAccumulateAcrossActivations() throws {
        host.hasRunEnded = true
        host.result(of: "queueTwice")
        #expect(host.counters.messagesUndelivered == 2)
        let next = try host.reactivated()
        let message = UndeliveredMessage(time: 1, target: host.address, queue: "jobs", body: [], error: [])
        next.parts.outbox.recordRejected(message, .wake(at: 0), next)
        next.commit()
        #expect(next.fakeStorage.items(in: .undelivered).count == 3)
    }
}
