#if SYSTEM_TIER
import Apus
import ApusBase
import ApusStorage
import CApusTraps
import Foundation
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Watchdogs, priorities and the log queue", .systemTier)
struct WatchdogTests {
    @Test("D56: the running clock omits pauses, even before the watchdog has noticed them")
    func runningClockOmitsPauses() {
        let source = ManualClock()
        let clock = RunningClock { source.reading().monotonic }
        let limit = 10_000 + RunningClock.toleranceMicros
        var random = SplitMix64(seed: 1)
        for _ in 0..<200 {
            clock.tick(nextWithinMicros: 10_000)
            let start = clock.micros
            let baseline = clock.pauseBaseline
            let deadline = clock.deadline(after: .microseconds(limit + 1))
            let gap = UInt64.random(in: 0...[limit, 40_000_000][Int(random.next() % 2)], using: &random)
            source.advance(by: .microseconds(gap))
            for _ in 0..<2 {
                #expect(clock.micros - start == min(gap, limit))
                #expect(clock.hasReached(start + min(gap, limit)) && !clock.hasReached(deadline))
                #expect(clock.pausedMicros(since: baseline) == gap - min(gap, limit))
                clock.tick(nextWithinMicros: 10_000)
            }
        }
    }

    /// Returns a clock, and a function that pauses its process for 40 seconds.
    private func pausableClock() -> (RunningClock, pause: () -> Void) {
        let source = ManualClock()
        let clock = RunningClock { source.reading().monotonic }
        clock.tick(nextWithinMicros: 0)
        return (clock, { source.advance(by: .seconds(40) + .microseconds(RunningClock.toleranceMicros)) })
    }

    @Test("D56: a pause of the process extends a step's timeout once")
    func pauseExtendsStepTimeout() throws {
        let (clock, pause) = pausableClock()
        let host = try FakeRunHost { workflow, _ in
            try await workflow.sleep("first", for: .seconds(1))
            try await workflow.step("wait", timeout: .seconds(30)) { try await Task.sleep(for: .hours(1)) }
        }
        host.base.settings.runningClock = clock
        host.executor.runningClock = clock
        host.settle()
        host.advance(by: .seconds(1))
        pause()
        for seconds in [40, 29] { host.advance(by: .seconds(seconds)) }
        #expect(host.events.contains("attemptStarted") && !host.events.contains("attemptFailed"))
        host.advance(by: .seconds(1))
        #expect(host.events.contains("attemptFailed"))
    }

    @Test("D56: a pause of the process extends an action's timeout once")
    func pauseExtendsActionTimeout() throws {
        let (clock, pause) = pausableClock()
        let host = try FakeHost(Workshops())
        host.settings.runningClock = clock
        let start = host.now
        let call = host.call("slow", "1")
        host.commit()
        pause()
        let outcomes = [40, 69, 70].map { seconds in
            host.parts.timerFired(at: start + .seconds(seconds), host)
            host.commit()
            return call.outcome
        }
        #expect(outcomes == [nil, nil, "actor.action_timed_out"])
    }

    private final class Code: UserCode {
        let executor = ShardExecutor()
        let log = ArrivalLog()

        init(blockedMicrosMax: UInt64 = .max) {
            var hooks = WatchdogHooks(blockedWarningMicros: 0, warn: { _ in }, whenCommitted: { $0(true) })
            hooks.blockedMicrosMax = blockedMicrosMax
            hooks.endProcess = { [log] in log.note("signal \($0)") }
            executor.start(
                name: "test", ShardExecutor.RoundHooks(begin: {}, flush: {}, idleTimeoutMicros: { nil }),
                hooks)
        }

        var blamedActor: any UserCode { self }
        func enqueue(_ job: consuming ExecutorJob) { executor.enqueue(job) }
        func describe(isTurn: Bool) -> String { "the step" }
        func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }
        func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {}
        func didDetach() { log.note("detached") }
    }

    @Test("D35: a shard that is blocked outside user code ends the process")
    func blockedShardEndsProcess() async {
        let code = Code(blockedMicrosMax: 100_000)
        let gate = DispatchSemaphore(value: 0)
        code.executor.post { gate.wait() }
        #expect(await eventually { code.log.all.contains("signal \(SIGABRT)") })
        #expect(code.executor.blockedSince.load(ordering: .relaxed) > 0)
        gate.signal()
        code.executor.stop()
    }

    #if os(Linux)
    /// Returns the result of `body` on a new thread.
    private static func onNewThread(_ body: @escaping @Sendable () -> Int32) -> Int32 {
        let result = Atomic<Int32>(0)
        let done = DispatchSemaphore(value: 0)
        Foundation.Thread.detachNewThread {
            result.store(body(), ordering: .relaxed)
            done.signal()
        }
        done.wait()
        return result.load(ordering: .relaxed)
    }

    /// Computes until the thread has the nice value, or for 20 seconds. Returns the last nice value.
    private static func compute(untilPriority wanted: Int32) -> Int32 {
        let end = ContinuousClock.now + .seconds(20)
        var priority = nice(0)
        while priority != wanted, ContinuousClock.now < end { priority = nice(0) }
        return priority
    }

    @Test("D57: an abandoned thread regains its priority while another thread waits for its lock")
    func abandonedLockHolderRegainsPriority() async throws {
        let code = Code()
        let gate = DispatchSemaphore(value: 0)
        let lock = NSLock()
        let normal = await code.executor.run { nice(0) }
        // Without the privilege to raise a priority, the thread stays at the lowest.
        let restored = Self.onNewThread {
            _ = (nice(40), nice(normal - 19))
            return nice(0)
        }
        code.executor.post {
            let (priorities, _) = code.executor.runFirstJob(of: code) { () -> [Int32] in
                gate.wait()
                lock.lock()
                let lowered = Self.compute(untilPriority: 19)
                code.log.note("locked")
                let raised = Self.compute(untilPriority: restored)
                lock.unlock()
                return [lowered, raised, Self.compute(untilPriority: 19)]
            }
            code.log.note("\(priorities)")
        }
        try #require(await eventually { code.log.all == ["detached"] })
        try #require(code.executor.abandonThreads(code) == 1)
        gate.signal()
        while code.log.all.count < 2 { try await Task.sleep(for: .milliseconds(20)) }
        SystemThread.start(name: "waiter") { lock.withLock {} }
        while code.log.all.count < 3 { try await Task.sleep(for: .milliseconds(20)) }
        #expect(code.log.all.last == "[19, \(restored), 19]")
        code.executor.stop()
    }

    @Test(
        "D57: only an abandoned step that computes loses its priority, and its new threads recover",
        arguments: [true, false])
    func onlyAbandonedThreadsLosePriority(isAbandoned: Bool) async throws {
        let code = Code()
        let gate = DispatchSemaphore(value: 0)
        let (normal, policy) = await code.executor.run { (nice(0), sched_getscheduler(0)) }
        // Without the privilege to raise a priority, only the policy is restored.
        let restored = Self.onNewThread {
            _ = (nice(40), nice(normal - 19))
            return nice(0)
        }
        code.executor.post {
            let (priorities, ownsExecutor) = code.executor.runFirstJob(of: code) {
                gate.wait()
                guard isAbandoned else { return [nice(0)] }
                let lowered = Self.compute(untilPriority: 19)
                let inherited = Self.onNewThread {
                    for _ in 0..<2_000 where sched_getscheduler(0) != policy { usleep(10_000) }
                    return nice(0)
                }
                return [lowered, inherited]
            }
            code.log.note("\(priorities) \(ownsExecutor)")
        }
        #expect(await eventually { code.log.all == ["detached"] })
        if isAbandoned {
            let id = try #require(
                code.executor.detachedThreads.withLock { $0.values.first?.thread.pointee.system_id })
            func stat() -> String {
                (try? String(contentsOfFile: "/proc/self/task/\(id)/stat", encoding: .utf8)) ?? ""
            }
            #expect(await eventually { stat().contains(") S ") })
            #expect(code.executor.abandonThreads(code) == 1)
            try await Task.sleep(for: .milliseconds(1_100))
            #expect(stat().split(separator: " ").dropFirst(18).first == "\(normal)")
        }
        gate.signal()
        while code.log.all.count < 2 { try await Task.sleep(for: .milliseconds(20)) }
        #expect(code.log.all.last == (isAbandoned ? "[19, \(restored)] false" : "[\(normal)] true"))
        #expect(await code.executor.run { nice(0) } == normal)
        // A thread that has returned no longer counts toward the quarantine.
        #expect(await eventually { code.executor.detachedThreads.withLock { $0.isEmpty } })
        code.executor.stop()
    }
    #endif

    @Test("D58: a stalled log reader blocks no writer, and each line is written in order or counted")
    func stalledReaderBlocksNoWriter() async {
        let queue = LogQueue(bytesMax: 10_000)
        let log = ArrivalLog()
        let gate = DispatchSemaphore(value: 0)
        queue.add(byteCount: 744, write: { gate.wait() }, reportDrops: log.note)
        for number in 1...100 {
            queue.add(byteCount: 744, write: { log.note("\(number)") }, reportDrops: log.note)
        }
        #expect(queue.droppedCount == 91)
        gate.signal()
        #expect(await eventually { log.all.count == 10 })
        queue.add(byteCount: 1, write: { log.note("later") }, reportDrops: log.note)
        #expect(await eventually { log.all.count == 11 })
        let warning = "dropped 91 log lines because the log's reader was too slow"
        #expect(log.all == (1...9).map { "\($0)" } + [warning, "later"])
    }
}
#endif
