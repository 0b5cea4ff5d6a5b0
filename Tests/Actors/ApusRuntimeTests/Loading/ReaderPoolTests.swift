import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("The pool of readers")
struct ReaderPoolTests {
    private final class Counter: Sendable {
        private let value: Mutex<Int> = Mutex(0)
        var count: Int { value.withLock { $0 } }
        func increment() { value.withLock { $0 += 1 } }
    }

    @Test(
        "Readers start on demand within the limits of threads and memory, and exit when idle",
        arguments: [(Int.max, Int.max, 32), (64, .max, 8), (.max, 32 << 20, 4)])
    func threadsFollowDemand(systemLimit: Int, memoryBytes: Int, expected: Int) async {
        let budget = ThreadBudget(systemLimit: systemLimit)
        let pool = ReaderPool(budget: budget, memoryBytes: memoryBytes, idleMicrosMax: 1_000)
        for _ in 0..<2 {
            let started = Counter()
            let gate = DispatchSemaphore(value: 0)
            for _ in 0..<100 {
                pool.run {
                    started.increment()
                    gate.wait()
                }
            }
            #expect(await eventually { started.count == expected })
            #expect(pool.threadCount == expected)
            for _ in 0..<100 { gate.signal() }
            #expect(await eventually { started.count == 100 && pool.threadCount == 0 })
        }
    }

    @Test("The caller runs a job if no thread can start")
    func callerRunsJobWithoutThreads() {
        let finished = Counter()
        ReaderPool(budget: ThreadBudget(systemLimit: 0), memoryBytes: .max).run { finished.increment() }
        #expect(finished.count == 1)
    }
}
