import Foundation
import TestTiers
import Testing

@testable import ApusMesh

@Suite struct ConsensusDiskHarnessTests {
    private static func environmentNumber(_ name: String) -> Int? {
        ProcessInfo.processInfo.environment[name].flatMap { Int($0) }
    }
    private static func harness(_ seed: Int) -> DiskHarness {
        DiskHarness(seed: UInt64(seed), replica: replica1, founding: initialState)
    }

    @Test("R13, R14, D15, D16, D20: a voter's writes survive crashes, and faults are reported")
    func votersWritesSurviveCrashesAndFaultsAreReported() {
        let first = Self.environmentNumber("APUS_DISK_FROM") ?? 0
        let count = Self.environmentNumber("APUS_DISK_SEEDS") ?? TestTier.choose(quick: 8, system: 40)
        var (writes, crashes, faults, bitFlips, found) = (0, 0, 0, 0, 0)
        for seed in first..<first + count {
            let harness = Self.harness(seed)
            defer { harness.closeStore() }
            do {
                try harness.run(incarnations: 12)
            } catch {
                Issue.record(
                    """
                    \(error)
                    repeat it: APUS_DISK_FROM=\(seed) APUS_DISK_SEEDS=1 swift test --filter \
                    ConsensusDiskHarnessTests
                    """)
                return
            }
            writes += harness.writeCount
            crashes += harness.crashCount
            faults += harness.faultCount
            bitFlips += harness.bitFlips
            found += harness.detectedCorruptions
        }
        print(
            "\(count) seeds from \(first): \(writes) writes, \(crashes) crashes, \(faults) faults, "
                + "\(bitFlips) flipped bits of which \(found) were reported")
    }

    @Test("A disk that ignores syncs is detected")
    func diskThatIgnoresSyncsIsDetected() {
        let caught = (0..<20).filter { seed in
            let harness = Self.harness(seed)
            defer { harness.closeStore() }
            harness.ignoresSyncs = true
            return (try? harness.run(incarnations: 8)) == nil
        }
        #expect(!caught.isEmpty)
    }
}
