import Apus
import ApusBase
import ApusProtocol
import ApusRuntime

/// A test harness that runs one script in three modes and requires the same result from each: uninterrupted,
/// with hibernation at every wait, and with a crash after each possible record.
///
/// After a crash, pending requests are retried with the same identity, as the client library does. The
/// harness also checks that no step with a recorded result is executed again (W2).
package struct WorkflowHarness<R: Registry>: Sendable {
    package enum Mode: Sendable, CustomStringConvertible {
        case live
        case hibernatedAtEveryWait
        case crashedAfter(records: Int)

        package var description: String {
            switch self {
            case .live: "live"
            case .hibernatedAtEveryWait: "hibernated at every wait"
            case .crashedAfter(let records): "crashed after record \(records)"
            }
        }
    }

    package struct Failure: Error, CustomStringConvertible {
        package var description: String
    }

    let makeRegistry: @Sendable (EffectLog) -> R
    /// The maximum number of crash points to try. The test fails if the script writes more records.
    let recordsMax: Int
    /// How long `HarnessNode.restart` waits for running steps.
    let stepStopTimeout: Duration

    package init(
        recordsMax: Int = 400, stepStopTimeout: Duration = .zero,
        _ makeRegistry: @escaping @Sendable (EffectLog) -> R
    ) {
        self.makeRegistry = makeRegistry
        self.recordsMax = recordsMax
        self.stepStopTimeout = stepStopTimeout
    }

    /// Runs the script in all modes, and returns the result and effects of the uninterrupted run.
    @discardableResult
    package func run<Observation: Equatable & Sendable>(
        _ script: @Sendable (HarnessNode<R>) async throws -> Observation
    ) async throws -> (observation: Observation, effects: [EffectLog.Entry]) {
        let (expected, effects, _) = try await run(.live, allowsForcedCrash: false, script)
        for way in [Mode.hibernatedAtEveryWait] { try await compare(way, expected, script) }
        var records = 0
        while try await compare(.crashedAfter(records: records), expected, script) {
            records += 1
            guard records < recordsMax else {
                throw Failure(description: "no end after \(recordsMax) records")
            }
        }
        return (expected, effects)
    }

    /// Runs the script in one mode and checks that it produces the expected result. Returns whether the
    /// scheduled crash occurred.
    @discardableResult
    private func compare<Observation: Equatable & Sendable>(
        _ way: Mode, _ expected: Observation, _ script: @Sendable (HarnessNode<R>) async throws -> Observation
    ) async throws -> Bool {
        let (observed, _, crashed) = try await run(way, allowsForcedCrash: false, script)
        guard observed == expected else {
            throw Failure(description: "\(way): observed \(observed), live it was \(expected)")
        }
        return crashed
    }

    /// Runs the script in one mode.
    /// - Parameter allowsForcedCrash: False if the script is already tested with every crash.
    package func run<Observation: Equatable & Sendable>(
        _ way: Mode, allowsForcedCrash: Bool = true,
        _ script: @Sendable (HarnessNode<R>) async throws -> Observation
    ) async throws -> (observation: Observation, effects: [EffectLog.Entry], crashed: Bool) {
        let log = EffectLog()
        let node = try HarnessNode(
            makeRegistry(log), log: log, way: way, stepStopTimeout: stepStopTimeout,
            allowsForcedCrash: allowsForcedCrash)
        do {
            let observation = try await script(node)
            let crashed = node.hasInjectedCrash
            node.shutDown()
            try node.checkEffects()
            return (observation, log.entries, crashed)
        } catch {
            node.shutDown()
            throw Failure(description: "\(way): \(error)")
        }
    }
}

/// Compares only the uninterrupted and hibernating modes, for scripts whose result depends on timing.
extension WorkflowHarness {
    package func runWithoutCrashes<Observation: Equatable & Sendable>(
        _ script: @Sendable (HarnessNode<R>) async throws -> Observation
    ) async throws -> Observation {
        let (expected, _, _) = try await run(.live, script)
        try await compare(.hibernatedAtEveryWait, expected, script)
        return expected
    }
}
