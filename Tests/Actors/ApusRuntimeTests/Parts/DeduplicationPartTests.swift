import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusRuntime

@Suite("Deduplication without a shard")
struct DeduplicationPartTests {
    private let host: FakeHost

    init() throws { host = try FakeHost(Workshops()) }

    @Test("A retry gets the stored response only after the commit")
    func aRepetitionGetsTheStoredResponseOnlyAfterTheCommit() {
        host.call("add", "1", key: "k")
        let repetition = host.call("add", "1", key: "k")
        #expect(repetition.outcome == nil)
        host.commit()
        #expect(repetition.outcome == "1")
        #expect(host.records.count == 1)
    }

    @Test("A key is bound to its request until it expires")
    func aKeyIsBoundToItsRequestUntilItExpires() {
        host.result(of: "add", "1", key: "k")
        #expect(host.result(of: "add", "2", key: "k") == "request.idempotency_key_reused")
        host.now = host.now + .seconds(25 * 3_600)
        #expect(host.result(of: "add", "2", key: "k") == "3")
    }

    @Test("Keys are found while their pages are still loading")
    func keysAreFoundWhileTheirPagesAreStillLoading() throws {
        for number in 100..<400 { host.call("add", "1", key: "k\(number)") }
        host.commit()
        let next = try host.reactivated()
        #expect(next.parts.isBusy(at: next.now))
        #expect(next.result(of: "add", "1", key: "k399") == "300")
        for _ in 1...3 { next.runRound() }
        #expect(!next.parts.isBusy(at: next.now))
        #expect(next.result(of: "add", "1", key: "k299") == "200")
        #expect(next.records.isEmpty)
    }
}
