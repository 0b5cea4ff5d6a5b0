import Apus
import ApusBase
import ApusProtocol
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Shard sleep deadlines")
struct DeadlineTests {
    @Test("W60: a timer set at the end of a round, such as a resend timer, wakes the thread")
    func timerSetByFlushWakesThread() async {
        let executor = ShardExecutor()
        let flushes = ArrivalLog()
        let roundHooks = ShardExecutor.RoundHooks(
            begin: {}, flush: { flushes.note("") },
            idleTimeoutMicros: { flushes.all.count == 1 ? 1_000 : nil })
        executor.start(
            name: "test", roundHooks,
            WatchdogHooks(blockedWarningMicros: .max, warn: { _ in }, whenCommitted: { $0(true) }))
        #expect(await eventually { flushes.all.count > 1 })
        executor.stop()
    }

    @Test("An idle timeout of zero does not make the shard spin while a step runs")
    func zeroIdleTimeoutDoesNotSpin() async throws {
        let clock = CountingClock()
        let log = EffectLog()
        let begun = ContinuousClock.now
        let lab = Lab(log) { workflow, log in
            try await workflow.step("slow") { try await Task.sleep(for: .milliseconds(300)) }
            log.record("done")
        }
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: lab), store: MemoryStore(), clock: clock,
            settings: HostSettings(shards: 1, idleOverride: .zero), logger: quietLogger()
        ) { _ in }
        host.submit(ActorRequest(target: try HeldHost.address("a"), operation: .getOrCreate(input: nil))) {
            _ in
        }
        #expect(await eventually { !log.entries.isEmpty })
        let rounds = Double(clock.readings.load(ordering: .relaxed))
        #expect(rounds < 3 * ((ContinuousClock.now - begun) / .milliseconds(1)))
        try await host.stop()
    }
}

private final class CountingClock: HostClock {
    let readings = Atomic<Int>(0)
    private let base = SystemClock()
    var isRealTime: Bool { true }

    func reading() -> ClockReading {
        readings.add(1, ordering: .relaxed)
        return base.reading()
    }
}
