#if SYSTEM_TIER
import ApusRuntime
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

/// For a longer run, use `APUS_PROGRAMS=1000000 make test FILTER=RandomWorkflowTests`.
/// `APUS_PROGRAMS_FROM` sets the first seed.
@Suite("Random workflows behave as written despite node failures", .systemTier)
struct RandomWorkflowTests {
    private static func environmentNumber(_ name: String) -> UInt64? {
        ProcessInfo.processInfo.environment[name].flatMap { UInt64($0) }
    }

    @Test("W1 W2 W5: results, effects, turns and histories match a model")
    func programsMatchModel() {
        let first = Self.environmentNumber("APUS_PROGRAMS_FROM") ?? 0
        var failures = 0
        let count = Self.environmentNumber("APUS_PROGRAMS") ?? TestTier.choose(quick: 50, system: 1_000)
        for seed in first..<first + count where failures < 3 {
            let run = ProgramRun(seed: seed)
            do { try run.check() } catch {
                failures += 1
                let (smallest, problem) = run.shrunk(error)
                Issue.record("APUS_PROGRAMS_FROM=\(seed): \(problem)\n\(smallest)")
            }
        }
    }

    @Test("W72: a program passes the replay check for its own runs")
    func programsPassReplayCheck() async throws {
        let seedCount: UInt64 = TestTier.choose(quick: 20, system: 200)
        for seed in 0..<seedCount {
            let run = ProgramRun(seed: seed)
            var waiting: [String] = []
            try run.check { waiting.append($0) }
            guard !waiting.isEmpty else { continue }
            let saved = waiting[Int(seed) % waiting.count]
            let mismatch = try await ReplayChecker.mismatch(of: ActorCopy(savedRun: saved), for: run.kinds())
            #expect(mismatch == nil, "\(seed): \(run)\n\(saved)")
        }
    }

    @Test(
        "The model detects a host that violates a rule",
        arguments: [("recordedSteps", HostRules.recordedSteps), ("atomicDequeue", .atomicDequeue)])
    func modelDetectsViolations(name: String, rule: HostRules) {
        let isFound = (0..<3_000 as Range<UInt64>).contains { seed in
            var run = ProgramRun(seed: seed)
            run.disabledHostRules = rule
            do { try run.check() } catch { return true }
            return false
        }
        #expect(isFound, "no seed detects the lack of \(name)")
    }

    @Test("A failing program shrinks to a few lines")
    func failingProgramShrinks() throws {
        for seed in 0..<3_000 as Range<UInt64> {
            var run = ProgramRun(seed: seed)
            run.disabledHostRules = .recordedSteps
            guard "\(run)".split(separator: "\n").count > 15 else { continue }
            do { try run.check() } catch {
                let smallest = run.shrunk(error).run
                #expect("\(smallest)".split(separator: "\n").count <= 6, "\(smallest)")
                #expect(throws: ProgramRun.Difference.self) { try smallest.check() }
                return
            }
        }
        Issue.record("no long program fails")
    }
}
#endif
