import Foundation
import Simulator
import Synchronization

/// The range of seeds to simulate, which environment variables can override.
enum SeedBudget {
    static let seedCount = environmentNumber("APUS_SIMULATION_SEEDS") ?? 100
    static let firstSeed = environmentNumber("APUS_SIMULATION_FROM") ?? 0

    static func environmentNumber(_ name: String) -> UInt64? {
        ProcessInfo.processInfo.environment[name].flatMap { UInt64($0) }
    }

    /// Runs the plan for each seed, using all processors.
    ///
    /// - Returns: The combined totals, and each failure with the command that reproduces it.
    static func run(
        _ seeds: Range<UInt64>, plan: @escaping @Sendable (UInt64) -> SimulationSettings
    ) async -> (totals: Totals, failures: [String]) {
        let workers = UInt64(max(1, ProcessInfo.processInfo.activeProcessorCount))
        var (totals, failures) = (Totals(), [String]())
        await withTaskGroup(of: (reports: [SimulationReport], failures: [String]).self) { group in
            for worker in 0..<workers {
                group.addTask {
                    var (reports, failures) = ([SimulationReport](), [String]())
                    for seed in seeds where seed % workers == worker {
                        let settings = plan(seed)
                        do { reports.append(try Simulation.run(settings)) } catch {
                            failures.append("\(settings.command())\n\(error)")
                        }
                    }
                    return (reports, failures)
                }
            }
            for await part in group {
                for report in part.reports { totals.add(report) }
                failures += part.failures
            }
        }
        return (totals, failures)
    }

    /// Returns the lowest failing seed and its violation.
    static func firstFailure(
        _ seeds: Range<UInt64>, plan: @escaping @Sendable (UInt64) -> SimulationSettings
    ) async -> (seed: UInt64, violation: Violation)? {
        // The first seed usually fails, so try it alone before the parallel search.
        guard let first = seeds.first else { return nil }
        do throws(Violation) { _ = try Simulation.run(plan(first)) } catch { return (first, error) }
        let workers = UInt64(max(1, ProcessInfo.processInfo.activeProcessorCount))
        let found = SeedSearchState(of: seeds.dropFirst())
        return await withTaskGroup(of: (seed: UInt64, violation: Violation)?.self) { group in
            for _ in 0..<workers {
                group.addTask {
                    while true {
                        // A shared counter keeps any worker from running far ahead of the others. Workers on
                        // lower seeds continue after a failure, because they may also fail.
                        let seed = found.nextSeed.add(1, ordering: .relaxed).oldValue
                        guard seed < found.lowestFailure.load(ordering: .relaxed) else { return nil }
                        do throws(Violation) { _ = try Simulation.run(plan(seed)) } catch {
                            found.lowestFailure.min(seed, ordering: .relaxed)
                            return (seed, error)
                        }
                    }
                }
            }
            var all: [(seed: UInt64, violation: Violation)] = []
            for await one in group { if let one { all.append(one) } }
            return all.min { $0.seed < $1.seed }
        }
    }
}

/// The shared state of the workers that search for the lowest failing seed.
private final class SeedSearchState: Sendable {
    /// The lowest failing seed so far. Starts at the end of the range rather than `UInt64.max`, which would
    /// never be replaced because `Atomic<UInt64>.min` uses a signed comparison (Swift 6.3).
    let lowestFailure: Atomic<UInt64>
    let nextSeed: Atomic<UInt64>

    init(of seeds: Range<UInt64>) {
        lowestFailure = Atomic(seeds.upperBound)
        nextSeed = Atomic(seeds.lowerBound)
    }
}
