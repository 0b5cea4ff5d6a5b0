import ApusProtocol
import Foundation
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Shares of the reader pool", .timeLimit(.minutes(2)))
struct ReaderQuotaTests {
    @Test("D244: reads succeed although no thread can start")
    func readsNeedNoNewThread() async throws {
        let pool = ReaderPool(budget: ThreadBudget(systemLimit: 0), memoryBytes: .max)
        let quota = ReaderQuota(readersMax: 1, of: pool)
        for number in 0..<3 { #expect(try await quota.perform { number } == number) }
    }

    @Test("A quota bounds its waiting reads, and lets the pool's other jobs run in between")
    func quotaSharesThePool() async {
        let pool = ReaderPool(budget: ThreadBudget(systemLimit: .max), memoryBytes: 0)
        let quota = ReaderQuota(readersMax: 4, waitingMax: 1, of: pool)
        let gate = DispatchSemaphore(value: 0)
        let log = ArrivalLog()
        quota.run { gate.wait() }
        quota.run { log.note("search") }
        pool.run { log.note("load") }
        await #expect(throws: ActorError.overloaded) { try await quota.perform {} }
        gate.signal()
        #expect(await eventually { log.all == ["load", "search"] })
    }
}
