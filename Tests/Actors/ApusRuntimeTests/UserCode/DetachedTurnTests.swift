import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Detached turns")
struct DetachedTurnTests {
    /// User code that returns once it is detached. Its time limit then expires while the shard is busy.
    private final class SlowTurn: UserCode {
        let executor = ShardExecutor()
        let log = ArrivalLog()
        let mayReturn = DispatchSemaphore(value: 0)
        private let limit = Mutex<Duration?>(nil)

        var blamedActor: any UserCode { self }
        func enqueue(_ job: consuming ExecutorJob) { executor.enqueue(job) }
        func describe(isTurn: Bool) -> String { "the turn" }
        func blockingTimeLimit(isTurn: Bool) -> Duration? { limit.withLock { $0 } }
        func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) { log.note("abandoned") }

        func didDetach() {
            mayReturn.signal()
            while !executor.hasWork { usleep(1_000) }
            limit.withLock { $0 = .zero }
            usleep(300_000)
        }
    }

    @Test("A turn that has returned does not time out while it waits for a busy shard")
    func returnedTurnDoesNotTimeOut() async {
        let turn = SlowTurn()
        turn.executor.start(
            name: "test", ShardExecutor.RoundHooks(begin: {}, flush: {}, idleTimeoutMicros: { nil }),
            WatchdogHooks(blockedWarningMicros: .max, warn: { _ in }, whenCommitted: { $0(true) }))
        turn.executor.post {
            turn.executor.runContained(turn) { turn.mayReturn.wait() }
            turn.log.note("resumed")
        }
        #expect(await eventually { !turn.log.all.isEmpty })
        #expect(turn.log.all == ["resumed"])
        turn.executor.stop()
    }
}
