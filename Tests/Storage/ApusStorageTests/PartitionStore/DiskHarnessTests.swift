#if SYSTEM_TIER
import ApusBase
import FaultyDisk
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite(.systemTier) struct DiskHarnessTests {
    static let seedCount = environmentNumber("APUS_DISK_SEEDS") ?? TestTier.choose(quick: 5, system: 25)
    static let firstSeed = environmentNumber("APUS_DISK_FROM") ?? 0

    static func environmentNumber(_ name: String) -> Int? {
        ProcessInfo.processInfo.environment[name].flatMap { Int($0) }
    }

    @Test("R6, R7, R13, R14, R18: acknowledged data survives crashes, and faults are reported")
    func acknowledgedDataSurvivesCrashes() {
        var (steps, crashes, faults, rots, found) = (0, 0, 0, 0, 0)
        for seed in Self.firstSeed..<Self.firstSeed + Self.seedCount {
            let harness = DiskHarness(seed: UInt64(seed))
            defer { harness.simulateCrash() }
            do {
                try harness.run(incarnations: 12)
            } catch {
                Issue.record(
                    """
                    \(error)
                    repeat it: APUS_DISK_FROM=\(seed) APUS_DISK_SEEDS=1 swift test --filter \
                    DiskHarnessTests
                    """)
                return
            }
            steps += harness.stepCount
            crashes += harness.crashCount
            faults += harness.faultCount
            rots += harness.bitFlipCount
            found += harness.detectedDamageCount
        }
        print(
            "\(Self.seedCount) seeds from \(Self.firstSeed): \(steps) steps, "
                + "\(crashes) crashes, \(faults) faults, "
                + "\(rots) flipped bits of which \(found) were reported")
        #expect(crashes > Self.seedCount * 5)
    }

    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() throws {
        for seed in UInt64(0)..<4 {
            let (one, other) = (DiskHarness(seed: seed), DiskHarness(seed: seed))
            defer { for harness in [one, other] { harness.simulateCrash() } }
            for harness in [one, other] { try harness.run(incarnations: 8) }
            #expect(one.traceHash == other.traceHash)
            #expect(one.stepCount == other.stepCount)
        }
    }

    @Test("R13, D15: without the witness, a flipped bit can silently lose commits")
    func withoutWitnessFlippedBitCanSilentlyLoseCommits() {
        let caught = (0..<60 as Range<UInt64>).filter { seed in
            let harness = DiskHarness(seed: seed)
            defer { harness.simulateCrash() }
            harness.erasesWitness = true
            return (try? harness.run(incarnations: 1)) == nil
        }
        #expect(!caught.isEmpty)
        print("without the witness, rot was served with \(caught.count) of 60 seeds")
    }

    @Test("R6: the harness detects a disk that ignores syncs")
    func harnessDetectsDiskThatIgnoresSyncs() {
        let caught = (0..<20 as Range<UInt64>).filter { seed in
            let harness = DiskHarness(seed: seed)
            defer { harness.simulateCrash() }
            harness.ignoresSyncs = true
            return (try? harness.run(incarnations: 8)) == nil
        }
        #expect(!caught.isEmpty)
        print("a lying disk was noticed with \(caught.count) of 20 seeds")
    }
}
#endif
