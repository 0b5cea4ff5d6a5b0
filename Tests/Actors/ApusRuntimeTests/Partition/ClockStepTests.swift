import Apus
import ApusBase
import ApusStorage
import Logging
import Synchronization
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("D43: steps of the system clock")
struct ClockStepTests {
    private static let second: UInt64 = 1_000_000
    private static let hour: Int64 = 3_600_000_000

    /// The clocks of a machine whose wall clock can be stepped.
    private final class Machine: HostClock {
        let time: ManualClock = ManualClock()
        let offset: Atomic<Int64> = Atomic(0)
        var isRealTime: Bool { false }

        func reading() -> ClockReading {
            var reading = time.reading()
            reading.wall.rawValue = UInt64(Int64(reading.wall.rawValue) + offset.load(ordering: .relaxed))
            return reading
        }
    }

    /// Steps the clock by one offset in each second, and returns the partition time minus the true time.
    private func errors(adoptsSteps: Bool, offsets: [Int64], lead: Duration = .zero) -> [Int64] {
        let machine = Machine()
        let clock = AdoptingClock(machine, adoptsSteps: adoptsSteps)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var steady = SteadyClock(clock.reading())
        var partition = PartitionClock(last: clock.reading().wall + lead, reading: clock.reading())
        return offsets.map { offset in
            machine.time.advance(by: .seconds(1))
            machine.offset.store(offset, ordering: .relaxed)
            _ = clock.check(logger: logger)
            let now = partition.advance(to: steady.smooth(clock.reading()))
            return Int64(now.rawValue) - Int64(machine.time.reading().wall.rawValue)
        }
    }

    @Test("In development, a forward step is adopted at once")
    func stepIsAdoptedInDevelopment() {
        let errors = errors(adoptsSteps: true, offsets: Array(repeating: 8 * Self.hour, count: 70))
        #expect(errors.allSatisfy { $0 == 8 * Self.hour })
    }

    @Test("Correcting a clock that started behind the records does not move the partition's time ahead")
    func correctionEndsTheLead() {
        let offsets = Array(repeating: 8 * Self.hour, count: 70)
        let errors = errors(adoptsSteps: true, offsets: offsets, lead: .hours(8))
        #expect(errors.allSatisfy { ($0 - 8 * Self.hour).magnitude <= Self.second })
    }

    @Test("By default, no step is adopted, however long it lasts")
    func stepIsNotAdoptedByDefault() {
        let offsets = Array(repeating: Self.hour, count: 1_000)
        let errors = errors(adoptsSteps: HostSettings().adoptsClockSteps, offsets: offsets)
        #expect(errors.allSatisfy { $0.magnitude <= 10 * Self.second })
    }

    @Test("Backward and forward steps only slew the time", arguments: 0..<20 as Range<UInt64>)
    func otherStepsOnlySlew(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var offsets: [Int64] = []
        for _ in 0..<10 {
            offsets += Array(
                repeating: Int64.random(in: 0...Self.hour, using: &random),
                count: Int.random(in: 1...60, using: &random))
            offsets += Array(
                repeating: Int64.random(in: -Self.hour...0, using: &random),
                count: Int.random(in: 1...200, using: &random))
        }
        let errors = errors(adoptsSteps: false, offsets: offsets)
        #expect(zip(errors, errors.dropFirst()).allSatisfy { ($1 - $0).magnitude <= Self.second / 100 })
    }

    @Test("D56: an adopted step does not count toward the timeouts of a running step and action")
    func adoptionExtendsTimeouts() throws {
        let machine = Machine()
        let clock = AdoptingClock(machine, adoptsSteps: true)
        let running = RunningClock { 1 }
        let run = try FakeRunHost { workflow, _ in
            try await workflow.step("wait", timeout: .seconds(30)) { try await Task.sleep(for: .hours(1)) }
        }
        run.base.settings.runningClock = running
        run.base.settings.adoptingClock = clock
        run.executor.runningClock = running
        run.executor.adoptingClock = clock
        run.settle()
        let actor = try FakeHost(Workshops())
        actor.settings = run.base.settings
        let start = actor.now
        let call = actor.call("slow", "1")
        actor.commit()

        machine.offset.store(Self.hour, ordering: .relaxed)
        #expect(clock.check(logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }))
        run.advance(by: .seconds(3_629))
        actor.parts.timerFired(at: start + .seconds(3_629), actor)
        actor.commit()
        #expect(run.events.contains("attemptStarted") && !run.events.contains("attemptFailed"))
        #expect(call.outcome == nil)

        run.advance(by: .seconds(1))
        actor.parts.timerFired(at: start + .seconds(3_630), actor)
        actor.commit()
        #expect(run.events.contains("attemptFailed"))
        #expect(call.outcome == "actor.action_timed_out")
    }

    @Test("Each step is reported once", arguments: [hour, -hour])
    func stepIsReportedOnce(offset: Int64) {
        let machine = Machine()
        var detector = ClockStepDetector(machine.reading(), adoptsSteps: false)
        machine.offset.store(offset, ordering: .relaxed)
        #expect(detector.observe(machine.reading()) == .stepped(offsetMicros: offset))
        machine.time.advance(by: .seconds(1))
        #expect(detector.observe(machine.reading()) == nil)
    }
}
