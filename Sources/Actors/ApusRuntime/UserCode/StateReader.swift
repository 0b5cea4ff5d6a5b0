import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import Logging
import Synchronization

/// Decodes a kind's stored states for clients. A trap in a decoder or a migration fails only that read.
package final class StateReader: StateReading {
    private final class Outcome: Sendable { let state: Mutex<CurrentState?> = Mutex(nil) }

    /// The latest state of each actor, so that all its followers share one decoding.
    private struct Cache {
        var entries: [[String]: (stored: Payload, current: CurrentState)] = [:]
        /// The size of all entries that were added, including replaced ones.
        var addedBytes: Int = 0
    }

    private static let cacheBytesMax: Int = 8 << 20

    private let kind: any ActorKindDefinition
    private let isPaused: Bool
    private let logger: Logger
    private let decodingRunner: HookRunner
    /// Has its own thread limits, so that a trapping migration cannot disable reads of current states.
    private let migrationRunner: HookRunner
    private let cache: Mutex<Cache> = Mutex(Cache())

    package init(_ kind: any ActorKindDefinition, settings: HostSettings, logger: Logger) {
        self.kind = kind
        self.logger = logger
        isPaused = !settings.pausedKinds.isDisjoint(with: ["*", kind.name, kind.storedNames.label])
        migrationRunner = HookRunner(
            name: "migrating a state of \(kind.name)", failure: .stateUnreadable, logger: logger,
            blockingLimit: .seconds(20))
        decodingRunner = HookRunner(
            name: "decoding a state of \(kind.name)", failure: .stateUnreadable, logger: logger,
            blockingLimit: .seconds(20))
    }

    package func read(_ stored: Payload, of key: [String], reply: @escaping @Sendable (CurrentState?) -> Void)
    {
        let known = cached(stored, of: key)
        guard known == nil, !isPaused else {
            reply(known)
            return
        }
        let outcome = Outcome()
        let work = HookRunner.Work.synchronous { [self] in
            let current = try cached(stored, of: key) ?? decode(stored, of: key)
            outcome.state.withLock { $0 = current }
        }
        let runner = kind.stateCoding.hasPendingMigration(stored.bytes) ? migrationRunner : decodingRunner
        runner.run(work, for: "\(key)") { [self] error in
            if let error, kind.stateCoding.markReported(path: "$read") {
                logger.error("cannot show the state of \(kind.name) \(key) to a client: \(error.message)")
            }
            reply(outcome.state.withLock { $0 })
        }
    }

    private func cached(_ stored: Payload, of key: [String]) -> CurrentState? {
        guard let entry = cache.withLock({ $0.entries[key] }) else { return nil }
        return ValueEdit.isEqual(entry.stored.bytes, stored.bytes) ? entry.current : nil
    }

    private func decode(_ stored: Payload, of key: [String]) throws(ActorError) -> CurrentState {
        let current: CurrentState
        do {
            current = try kind.stateCoding.currentState(of: stored.bytes)
        } catch {
            throw ActorError(.stateUnreadable, PayloadCoding.explain(error))
        }
        cache.withLock { cache in
            if cache.addedBytes > Self.cacheBytesMax { cache = Cache() }
            cache.entries[key] = (stored, current)
            cache.addedBytes += 1_024 + stored.bytes.count + 2 * current.whole.bytes.count
        }
        return current
    }
}
