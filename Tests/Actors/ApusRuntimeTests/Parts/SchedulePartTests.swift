import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Schedules without a shard")
struct SchedulePartTests {
    private let host: FakeHost
    private var schedules: SchedulePart { host.parts.schedules }

    init() throws { host = try FakeHost(Workshops()) }

    private func fire(after seconds: Int) {
        host.now = host.now + .seconds(seconds)
        schedules.fireNext(at: host.now, host)
    }

    @Test("A due schedule keeps its actor in memory and waits while the outbox is over its limit")
    func aFiringWaitsInMemoryWhileTheActorExceedsTheOutbox() throws {
        host.result(of: "plan", "5")
        host.overflowTarget = host.address
        #expect(schedules.nextFiringTime(host) == host.now + .seconds(60) && !schedules.isBusy(at: host.now))
        fire(after: 60)
        #expect(host.records.count == 1)
        #expect(schedules.nextFiringTime(host) == host.now + .seconds(1) && schedules.isBusy(at: host.now))
        host.overflowTarget = nil
        fire(after: 1)
        #expect(host.records.count == 2)
    }

    @Test("A firing and the next due time share one record")
    func aFiringAndTheNextDueTimeShareOneRecord() throws {
        host.result(of: "plan", "5")
        fire(after: 59)
        #expect(host.records.count == 1)
        fire(after: 1)
        #expect(host.records.count == 2)
        host.commit()
        let next = try host.reactivated()
        #expect(next.result(of: "count") == "5")
        #expect(next.parts.wakeTime == host.now + .seconds(60))
    }

    @Test("A failed action still advances its schedule")
    func aFailedActionStillAdvancesItsSchedule() {
        host.result(of: "plan", "-1")
        fire(after: 60)
        #expect(host.result(of: "count") == "0")
        #expect(schedules.nextFiringTime(host) == host.now + .seconds(60))
    }

    @Test("Nothing fires while the host forbids it")
    func nothingFiresWhileTheHostForbidsIt() {
        host.result(of: "plan", "5")
        host.mayFireSchedules = false
        fire(after: 60)
        #expect(host.counters.firings == 0)
        #expect(schedules.nextFiringTime(host) == nil)
        #expect(schedules.wakeTime == host.now, "the next owner must still fire it")
    }

    @Test("An interrupted asynchronous action restarts with the same key")
    func anInterruptedAsynchronousActionRestartsWithTheSameKey() throws {
        host.result(of: "planSlow")
        fire(after: 60)
        #expect(host.ownRequests.isEmpty, "the start is committed first")
        host.commit()
        let next = try host.reactivated()
        next.parts.schedules.fireNext(at: host.now, next)
        next.commit()
        let repeated = try #require(next.ownRequests.first)
        #expect(repeated.request.identity == host.ownRequests.first?.request.identity)
        repeated.done(.success(.output(Payload("1"))))
        #expect(next.parts.wakeTime == nil)
    }

    @Test("A failure is stored as a status")
    func failureIsStored() throws {
        host.result(of: "plan", "-1")
        fire(after: 60)
        host.commit()
        let table: ScheduleTable = try host.reactivated().parts.schedules.table
        #expect(table.statuses.hasFailure)
        #expect(table.lastFiring(of: "add")?.number == 1)
    }

    @Test("The same history generates the same distinct schedule names")
    func generatedNamesAreReproducible() throws {
        func generateNames() throws -> [String] {
            var host = try FakeHost(Workshops())
            for _ in 0..<4 {
                host.result(of: "planOnce")
                host.result(of: "planOnce")
                host = try host.reactivated()
            }
            return host.parts.schedules.table.schedules.values.map(\.name).sorted()
        }
        let names: [String] = try generateNames()
        #expect(names.count == 8)
        #expect(try generateNames() == names)
    }

    @Test("Unnamed schedules of two activations at the same time both fire")
    func unnamedSchedulesDoNotReplaceEachOther() throws {
        host.result(of: "planOnce")
        let next = try host.reactivated()
        next.result(of: "planOnce")
        next.now = next.now + .seconds(60)
        for _ in 0..<2 { next.parts.schedules.fireNext(at: next.now, next) }
        #expect(next.result(of: "count") == "2")
    }
}
