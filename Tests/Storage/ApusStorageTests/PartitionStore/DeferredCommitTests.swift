import ApusBase
import Testing

@testable import ApusStorage

@Suite("Deferred records")
struct DeferredCommitTests {
    enum Trigger: CaseIterable { case laterRecord, earlierRecord, request, deadline }

    @Test("A deferred record shares a commit, and delays no other record", arguments: Trigger.allCases)
    func deferredRecordIsCommitted(trigger: Trigger) throws {
        let scratch = Scratch()
        var configuration = StoreConfiguration.test(scratch.subpath("data"), partitions: 2)
        configuration.isStepped = true
        let store = try PartitionStore.open(configuration)
        defer { withExtendedLifetime(scratch) { store.abandon() } }
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Issue.record($0) })
        var deferredLog = LogMaker(0)
        var otherLog = LogMaker(1)
        let other = otherLog.turn(nil, [])
        let hour: Duration = .seconds(3_600)

        if trigger == .earlierRecord { store.append([other]) }
        store.append([deferredLog.turn(nil, [])], deferringUpTo: trigger == .deadline ? .zero : hour)
        let last = deferredLog.turn(nil, [])
        store.append([last], deferringUpTo: hour)
        while store.stepJournal() {}
        let mustWait = trigger == .laterRecord || trigger == .request
        #expect(store.commitCount == (mustWait ? 0 : 1))

        if trigger == .laterRecord { store.append([other]) }
        if trigger == .request { store.commitDeferred() }
        while store.stepJournal() {}
        _ = store.stepApplier(isRound: true)
        #expect(store.commitCount == 1)
        #expect(store.appliedPosition(of: last.partition) == last.position)
    }
}
