import Apus
import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Bursts of timers") struct TimerBurstTests {
    /// A manual clock that reports `isRealTime` to the shard. Actors advance it to simulate the time that
    /// their work takes.
    private final class WorkClock: HostClock {
        let time: ManualClock = ManualClock()
        let wakes: Atomic<Int> = Atomic(0)
        let isRealTime: Bool = true

        func reading() -> ClockReading { time.reading() }
        var wakeCount: Int { wakes.load(ordering: .relaxed) }
    }

    private struct Alarm: DurableActor {
        struct State: DurableState { var count: Int = 0 }
        struct Actions: Declarations {
            let add = Action<Int, Int> { turn, amount in
                turn.state.count += amount
                return turn.state.count
            }
        }
        let clock: WorkClock

        func onWake(_ turn: inout Turn<Self>) {
            clock.wakes.add(1, ordering: .relaxed)
            clock.time.advance(by: .microseconds(100))
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.sleep("ring", for: .hours(1))
        }
    }

    private struct Alarms: Registry { var alarm: Alarm = Alarm(clock: WorkClock()) }

    @Test("An action overtakes a burst of timers, and all timers still fire")
    func actionOvertakesTimers() throws {
        let clock = WorkClock()
        let count = 200
        var settings = HostSettings(shards: 1, idleOverride: .seconds(10))
        settings.steppedSeed = 1
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Alarms(alarm: Alarm(clock: clock))), store: MemoryStore(),
            clock: clock, settings: settings, logger: quietLogger()
        ) { _ in }
        defer { host.crashAndTearDown() }
        func settle() {
            while host.step() || host.hasWork(0)
                || host.nextDeadline() ?? .max <= clock.reading().wall.rawValue
            {}
        }
        func add(to key: String) throws -> ActorRequest {
            let target = ActorAddress(kind: try ActorKind("alarm"), key: try ActorKey([key]))
            return ActorRequest(target: target, operation: .action("add", input: Payload("1")))
        }
        for key in 0..<count { host.submit(try add(to: "\(key)")) { _ in } }
        settle()
        clock.time.advance(by: .seconds(60))
        settle()
        clock.time.advance(by: .hours(1))
        host.step()

        let before = clock.wakeCount
        let atReply = Mutex<Int?>(nil)
        host.submit(try add(to: "other")) { result in
            if case .success = result { atReply.withLock { $0 = clock.wakeCount } }
        }
        settle()
        // Expect 11 wakes before the reply. The action and its commit take one shard round each, and each
        // round fires five timers. The new actor adds one more wake.
        let wakes = atReply.withLock { $0 }
        #expect(wakes == before + 11)
        #expect(host.shards[0].counters.runsEnded == UInt64(count))
    }

    @Test(
        "Timers get a third of a busy shard's time, unless they queue too much work",
        arguments: [(0, 0, 5), (4_000, 1, 20), (100_000, 0, 500), (100_000, 2, 65)])
    func timersDoNotStarve(otherMicros: Int, itemsPerTimer: Int, timersPerRound: Int) {
        var pacing = TimerPacing()
        var now = UInt64(0)
        var fired = 0
        for _ in 0..<100 {
            pacing.beginRound(at: now)
            fired = 0
            repeat {
                let count = pacing.batchSize
                let start = now
                fired = fired + count
                now = now + 100 * UInt64(count)
                pacing.didFire(count, from: start, to: now, hasBacklog: true)
            } while pacing.allowsAnotherBatch(queuedItems: fired * itemsPerTimer)
            now += UInt64(otherMicros)
        }
        #expect(fired == timersPerRound)
    }
}
