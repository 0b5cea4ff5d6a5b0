import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Shard ownership")
struct ShardOwnershipTests {
    private final class Code: UserCode {
        let executor: ShardExecutor
        let place: Mutex<String> = Mutex("the first turn")
        private let actor: Code?
        private let onDeinit: @Sendable () -> Void

        init(on executor: ShardExecutor, of actor: Code? = nil, onDeinit: @escaping @Sendable () -> Void = {})
        {
            self.executor = executor
            self.actor = actor
            self.onDeinit = onDeinit
        }

        deinit { onDeinit() }

        var blamedActor: any UserCode { actor ?? self }
        func enqueue(_ job: consuming ExecutorJob) { executor.enqueue(UnownedJob(job), of: self) }
        func describe(isTurn: Bool) -> String { place.withLock { $0 } }
        func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }
        func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {}
    }

    private let executor: ShardExecutor = ShardExecutor()
    private let log: ArrivalLog = ArrivalLog()

    private func start(isStepped: Bool) {
        let rounds = ShardExecutor.RoundHooks(begin: {}, flush: {}, idleTimeoutMicros: { nil })
        let reports = WatchdogHooks(blockedWarningMicros: .max, warn: { _ in }, whenCommitted: { $0(true) })
        if isStepped {
            executor.startStepped(seed: 1, rounds, nil, reports)
        } else {
            executor.start(name: "test", rounds, reports)
        }
    }

    @Test("Runtime code may use the shard's state, and a turn may not", arguments: [false, true])
    func turnIsNotOnShard(isStepped: Bool) async {
        start(isStepped: isStepped)
        defer { executor.stop() }
        let code = Code(on: executor)
        executor.post {
            log.note("before: \(executor.isOnShard)")
            executor.runContained(code) { log.note("in: \(executor.isOnShard)") }
            log.note("after: \(executor.isOnShard)")
        }
        if isStepped { executor.step() }
        #expect(await eventually { log.all.count == 3 })
        #expect(log.all == ["before: true", "in: false", "after: true"])
        #expect(executor.isOnShard == isStepped)
    }

    @Test("A detached turn is described without reading its actor's state again")
    func detachedTurnKeepsItsDescription() async throws {
        start(isStepped: false)
        defer { executor.stop() }
        let code = Code(on: executor)
        let mayReturn = DispatchSemaphore(value: 0)
        defer { mayReturn.signal() }
        executor.post { executor.runContained(code) { mayReturn.wait() } }
        await executor.run { code.place.withLock { $0 = "the next turn" } }
        let number = try #require(executor.detachedThreads.withLock { $0.keys.first })
        #expect(executor.describeCall(number) == "the first turn")
    }

    @Test("An actor stays alive while the watchdog detaches a slow deinitializer of its step")
    func actorOutlivesDetachedDeinitializer() async throws {
        start(isStepped: true)
        let mayReturn = DispatchSemaphore(value: 0)
        executor.post {
            let actor = Code(on: executor) { log.note("actor freed") }
            let step = Code(on: executor, of: actor) {
                log.note("step freed")
                mayReturn.wait()
            }
            Task(executorPreference: step) { withExtendedLifetime(step) {} }
        }
        SystemThread.start(name: "test") { executor.step() }
        try #require(await eventually { log.all == ["step freed"] })
        // Act as a watchdog that is preempted after it takes the executor, and before it retains the actor.
        executor.detachedThreads.withLock { _ in
            executor.ownerCounter.add(1, ordering: .acquiringAndReleasing)
            mayReturn.signal()
            usleep(100_000)
            log.note("detached")
        }
        #expect(await eventually { log.all.count == 3 })
        #expect(log.all == ["step freed", "detached", "actor freed"])
    }
}
