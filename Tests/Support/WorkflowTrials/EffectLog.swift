import Apus
import Synchronization

/// An ordered log of the side effects of a test's steps.
package final class EffectLog: Sendable {
    package struct Entry: Sendable, Equatable {
        package var name: String
        /// The step's path; empty outside of a step.
        package var step: String
        package var idempotencyKey: String
        package var attempt: Int
        /// The node's incarnation, starting at 0.
        package var incarnation: Int
    }

    private struct LogState {
        var entries: [Entry] = []
        var incarnation = 0
        var hooks: [String: @Sendable () -> Void] = [:]
    }

    private let logState = Mutex(LogState())
    package init() {}

    /// Records an effect.
    package func record(_ name: String) {
        let attempt = StepAttempt.current
        let hook = logState.withLock { live in
            live.entries.append(
                Entry(
                    name: name, step: attempt?.step ?? "", idempotencyKey: attempt?.idempotencyKey ?? "",
                    attempt: attempt?.number ?? 0, incarnation: live.incarnation))
            return live.hooks[name]
        }
        hook?()
    }

    /// Registers a hook for the named effect, for example to crash the node during that effect.
    package func onEffect(_ name: String, _ body: @escaping @Sendable () -> Void) {
        logState.withLock { $0.hooks[name] = body }
    }

    func advanceIncarnation() { logState.withLock { $0.incarnation += 1 } }

    package var entries: [Entry] { logState.withLock { $0.entries } }
    /// The effect names in order, excluding attempts that were repeated after a restart.
    package var names: [String] {
        var seen: Set<String> = []
        return entries.filter { seen.insert("\($0.idempotencyKey) \($0.attempt) \($0.name)").inserted }.map(
            \.name)
    }
    /// The effect names in order, as a service applies them if it deduplicates by idempotency key.
    package var appliedNames: [String] {
        var seen: Set<[String]> = []
        return entries.filter { seen.insert([$0.idempotencyKey, $0.name]).inserted }.map(\.name)
    }
    /// The distinct effect names, in order of first occurrence.
    package var distinctNames: [String] {
        var seen: Set<String> = []
        return entries.map(\.name).filter { seen.insert($0).inserted }
    }
}
