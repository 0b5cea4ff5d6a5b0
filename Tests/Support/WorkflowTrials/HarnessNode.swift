import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusTesting
import ApusWorkflowCore
import Foundation
import Logging
import Synchronization
import TestSupport

/// The in-memory node that a `WorkflowHarness` script drives. It restarts transparently after injected
/// crashes, and can be called from any task.
package final class HarnessNode<R: Registry>: Sendable {
    struct HostInstance: Sendable {
        var number: Int
        var store: MemoryStore
        var host: ActorHost
    }

    package let clock = ManualClock()
    package let effects: EffectLog
    package let hostLog: CollectedLog = CollectedLog()
    /// The workers that `idle` reconnects after an injected crash.
    let workers: Mutex<[TestWorker]> = Mutex([])
    private let kinds: Mutex<[any ActorKindDefinition]>
    private let settings: Mutex<HostSettings>
    private let instance: Mutex<HostInstance>
    private let recoveredSteps = Mutex<[Int: Set<String>]>([:])
    private let sequence = Atomic<UInt64>(0)
    private let didInjectCrash = Atomic<Bool>(false)
    private let isCrashForced: Bool
    private let session = SessionID(high: 7, low: 7)
    private let addresses = Mutex<Set<ActorAddress>>([])

    init(
        _ registry: R, log: EffectLog, way: WorkflowHarness<R>.Mode, stepStopTimeout: Duration,
        allowsForcedCrash: Bool
    ) throws {
        let kinds = try RegistryReader.kinds(of: registry)
        self.kinds = Mutex(kinds)
        effects = log
        isCrashForced = allowsForcedCrash && ForcedDisturbance.recordsBeforeCrash != nil
        var crashAfter: Int? = isCrashForced ? ForcedDisturbance.recordsBeforeCrash : nil
        var idle: Duration = .seconds(1_000_000_000)
        switch way {
        case .live: break
        case .hibernatedAtEveryWait: idle = .zero
        case .crashedAfter(let records): crashAfter = records
        }
        var settings = HostSettings(shards: 1, idleOverride: idle, stepStopTimeout: stepStopTimeout)
        settings.observerThrottleInterval = .zero
        if case .live = way { settings.replayAudit = ForcedDisturbance.makeReplayAudit() }
        // Keep only the first waiting step in memory, so that short queues exercise paging.
        settings.residentWaitersMax = 1
        // Page every mailbox in one mode, so that the comparison of the modes covers paging too (W170).
        if case .hibernatedAtEveryWait = way {
            settings.queueWindowBytesMax = 0
            settings.loadedKeysMax = 0
        }
        self.settings = Mutex(settings)
        let store = MemoryStore(crashAfter: crashAfter)
        instance = Mutex(
            HostInstance(
                number: 0, store: store, host: Self.host(kinds, store, clock, settings, hostLog)))
        clock.onAdvance { [weak self] in self?.current.host.clockDidAdvance() }
        restartAfterForcedCrash()
    }

    /// A script that expects no crash can wait for a step without a request that would restart the node.
    private func restartAfterForcedCrash() {
        guard isCrashForced else { return }
        let instance: HostInstance = current
        instance.store.onCrash { [weak self] in
            // Restart in a new task, because this thread belongs to the host that has crashed.
            Task.detached { self?.crash(incarnation: instance.number) }
        }
    }

    private static func host(
        _ kinds: [any ActorKindDefinition], _ store: MemoryStore, _ clock: ManualClock,
        _ settings: HostSettings, _ log: CollectedLog
    ) -> ActorHost {
        ActorHost(kinds: kinds, store: store, clock: clock, settings: settings, logger: log.logger) { _ in }
    }

    private var current: HostInstance { instance.withLock { $0 } }
    package var host: ActorHost { current.host }
    package var store: MemoryStore { current.store }
    /// Whether the scheduled crash has occurred.
    var hasInjectedCrash: Bool {
        didInjectCrash.load(ordering: .relaxed) || current.store.hasReachedCrashPoint
    }
    /// The number of incarnations, which is 1 if the node never restarted.
    package var incarnationCount: Int { current.number + 1 }

    func shutDown() { current.host.abandon() }

    /// Crashes the node and restarts it from its durable data. A step may call this. If `number` is given and
    /// that incarnation has already ended, the call does nothing.
    package func crash(incarnation number: Int? = nil) { restart(incarnation: number, on: nil) }

    /// Crashes the node and restarts it on another store.
    package func replaceStore(by store: MemoryStore) { restart(incarnation: nil, on: store) }

    private func restart(incarnation number: Int?, on replacement: MemoryStore?) {
        let kinds = kinds.withLock { $0 }
        let settings = settings.withLock { $0 }
        let ended = instance.withLock { instance -> MemoryStore? in
            if let number, number != instance.number { return nil }
            let ended = instance.store
            if ended.hasReachedCrashPoint { didInjectCrash.store(true, ordering: .relaxed) }
            if isCrashForced { ForcedDisturbance.reportRestart(from: ended) }
            instance.host.abandon()
            let store = replacement ?? instance.store.reopened()
            effects.advanceIncarnation()
            recoveredSteps.withLock {
                $0[instance.number + 1] = Self.completedSteps(in: store, addresses.withLock { $0 })
            }
            instance = HostInstance(
                number: instance.number + 1, store: store,
                host: Self.host(kinds, store, clock, settings, hostLog))
            return ended
        }
        guard let ended else { return }
        ended.crash()
        restartAfterForcedCrash()
    }

    /// Stops the node gracefully and restarts it.
    package func restart(after downtime: Duration = .zero) async throws {
        try await isCrashForced ? stopUnlessCrashed(current) : current.host.stop()
        if downtime > .zero { clock.advance(by: downtime) }
        crash()
    }

    /// A stop writes records, and never ends if the forced crash follows one of them.
    private func stopUnlessCrashed(_ instance: HostInstance) async throws {
        let failure: (any Error)? = await withUnsafeContinuation { continuation in
            let once = SingleUseContinuation(continuation)
            instance.store.onCrash { once.resume(nil) }
            Task {
                do {
                    try await instance.host.stop()
                    once.resume(nil)
                } catch {
                    once.resume(error)
                }
            }
        }
        if let failure { throw failure }
    }

    /// Returns the host's activity. If the host crashes before it responds, restarts it and returns nil.
    func activityUnlessCrashed() async -> HostActivity? {
        let instance: HostInstance = current
        let activity: HostActivity? = await withUnsafeContinuation { continuation in
            let once = SingleUseContinuation(continuation)
            instance.store.onCrash { once.resume(nil) }
            Task { once.resume(await instance.host.activity()) }
        }
        guard instance.store.isCrashed else { return activity }
        crash(incarnation: instance.number)
        return nil
    }

    /// Changes the host's settings, starting with the next restart.
    package func configure(_ change: @Sendable (inout HostSettings) -> Void) {
        settings.withLock { change(&$0) }
    }

    /// Restarts the node with another registry on the same store, and pauses the runs of the `paused` kinds.
    package func deploy(_ registry: some Registry, pausing paused: Set<String> = []) throws {
        let new = try RegistryReader.kinds(of: registry)
        settings.withLock { $0.pausedKinds = paused }
        kinds.withLock { $0 = new }
        crash()
    }

    private static func completedSteps(in store: MemoryStore, _ addresses: Set<ActorAddress>) -> Set<String> {
        var steps: Set<String> = []
        for address in addresses {
            let partition = store.identity.ring.partition(of: address)
            guard let actor = store.actor(at: address, in: partition) else { continue }
            for item in store.items(of: actor.id, in: partition, space: .history) {
                guard let entry = try? HistoryEntry.decode(item.body),
                    case .step(.completed, _, _, _) = entry.operation
                else { continue }
                steps.insert(entry.idempotencyKey(run: runName(actor, in: store)))
            }
        }
        return steps
    }

    /// Builds a run's name in the same way as `LiveActor.runName`.
    private static func runName(_ actor: StoredActor, in store: MemoryStore) -> [UInt8] {
        var writer = ByteWriter()
        writer.fixed(store.identity.cluster.high)
        writer.fixed(store.identity.cluster.low)
        writer.string(actor.address.description)
        let run: RunRecord? = actor.run.flatMap { try? RunRecord.decode($0) }
        writer.varint(run?.lineage.origin ?? actor.id.rawValue)
        return writer.bytes
    }

    /// Checks that no step ran again if its result was already stored when the node restarted (W2).
    func checkEffects() throws {
        for entry in effects.entries {
            if recoveredSteps.withLock({ $0[entry.incarnation]?.contains(entry.idempotencyKey) }) ?? false {
                throw WorkflowHarness<R>.Failure(
                    description: "step \(entry.step) was executed again in incarnation \(entry.incarnation)")
            }
        }
    }

    // MARK: Script operations

    /// Performs a request, and retries it with the same identity after each crash. The identity defaults to
    /// the session's next sequence number.
    package func perform(
        _ kind: String, _ key: String, _ operation: ActorRequest.Operation,
        as identity: RequestIdentity? = nil
    ) async throws -> ActorReply {
        let address = ActorAddress(kind: try ActorKind(kind), key: try ActorKey([key]))
        addresses.withLock { _ = $0.insert(address) }
        let number = sequence.add(1, ordering: .relaxed).newValue
        let request = ActorRequest(
            target: address, operation: operation,
            identity: identity ?? .session(session, sequence: number, acknowledged: 0))
        while true {
            let instance = current
            // Wait until the host has started, so that the request does not overtake recovery.
            var looks = 0
            while instance.host.isStarting, current.number == instance.number, looks < 1_000_000 {
                looks += 1
                await Task.yield()
            }
            let outcome: Result<ActorReply, ActorError>? = await withUnsafeContinuation { continuation in
                let once = SingleUseContinuation(continuation)
                instance.store.onCrash { once.resume(nil) }
                instance.host.submit(request) { once.resume($0) }
            }
            // Confirm the plan of a refused command, as a terminal does.
            if case .failure(let error)? = outcome, let confirmed = operation.confirmed(after: error) {
                return try await perform(kind, key, confirmed, as: identity)
            }
            if let outcome { return try outcome.get() }
            crash(incarnation: instance.number)
        }
    }

    package func create(_ kind: String, _ key: String, input: String? = nil) async throws {
        _ = try await perform(kind, key, .getOrCreate(input: input.map { Payload($0) }))
    }

    /// Calls an action and returns its output as JSON.
    package func call(
        _ kind: String, _ key: String, _ action: String, _ input: String = "null"
    ) async throws -> String {
        guard case .output(let output) = try await perform(kind, key, .action(action, input: Payload(input)))
        else {
            throw WorkflowHarness<R>.Failure(description: "an action answers with an output")
        }
        return output.text
    }

    package func send(_ kind: String, _ key: String, _ queue: String, _ body: String) async throws {
        _ = try await perform(kind, key, .send(queue: queue, body: Payload(body)))
    }

    /// Sends a message and returns the reply as JSON, or nil after a timeout.
    package func request(
        _ kind: String, _ key: String, _ queue: String, _ body: String, timeoutMillis: UInt64? = nil
    ) async throws -> String? {
        let reply = try await perform(
            kind, key, .request(queue: queue, body: Payload(body), timeoutMillis: timeoutMillis))
        if case .completed(let payload) = reply { return payload.text }
        return nil
    }

    package struct Description: Sendable, Equatable {
        package var status: String
        package var waitingFor: String
        package var reason: String
        package var failure: String
        /// The actor's state, as JSON with sorted keys.
        package var state: String
        package var isAwake: Bool
    }

    package func describe(_ kind: String, _ key: String) async throws -> Description {
        guard case .document(let payload) = try await perform(kind, key, .describe),
            let json = try JSONSerialization.jsonObject(with: Data(payload.bytes)) as? [String: Any]
        else { throw WorkflowHarness<R>.Failure(description: "a description is a JSON object") }
        let run = json["run"] as? [String: Any] ?? [:]
        let failure = run["failure"] as? [String: Any]
        let state = try JSONSerialization.data(
            withJSONObject: json["state"] ?? [:], options: [.sortedKeys, .fragmentsAllowed])
        return Description(
            status: run["status"] as? String ?? "", waitingFor: run["waitingFor"] as? String ?? "",
            reason: run["reason"] as? String ?? "", failure: failure?["message"] as? String ?? "",
            state: String(decoding: state, as: UTF8.self), isAwake: json["awake"] as? Bool ?? false)
    }

    /// Performs a request and returns its error code, or nil if it succeeds.
    package func errorCode(
        _ kind: String, _ key: String, _ operation: ActorRequest.Operation,
        as identity: RequestIdentity? = nil
    ) async throws -> String? {
        do {
            _ = try await perform(kind, key, operation, as: identity)
            return nil
        } catch let error as ActorError { return "\(error.group).\(error.code)" }
    }

    package func history(_ kind: String, _ key: String) async throws -> String {
        guard case .document(let payload) = try await perform(kind, key, .history) else { return "" }
        return payload.text
    }

    /// Advances the clock until the run ends, is blocked, or waits for a message.
    package func settle(_ kind: String, _ key: String) async throws -> Description {
        var leap = Duration.milliseconds(100)
        var stalledLooks: [Int: Int] = [:]
        for _ in 0..<200_000 {
            let found = try await describe(kind, key)
            switch found.status {
            // The run is waiting for another actor's reply. Keep polling, because the reply arrives without
            // advancing the clock.
            case "waiting" where found.waitingFor.hasPrefix("the answer"): break
            // A restarted node can answer requests for several rounds before it wakes a stalled run.
            case "stalled" where stalledLooks[incarnationCount, default: 0] < 40:
                stalledLooks[incarnationCount, default: 0] += 1
            case "completed", "failed", "cancelled", "stalled", "paused", "parked", "quarantined", "waiting":
                return found
            case "sleeping", "retrying", "rollingBack":
                clock.advance(by: leap)
                leap = min(leap * 2, .seconds(86_400))
            default: break
            }
            await Task.yield()
        }
        throw WorkflowHarness<R>.Failure(
            description: "\(kind)/\(key) does not settle: \(try await describe(kind, key))")
    }

    /// Waits for a condition without advancing the clock.
    package func waitFor(_ what: String, _ condition: () async throws -> Bool) async throws {
        try await waitUntil(what, every: nil, condition)
    }
}

/// A continuation that ignores all but the first `resume`.
private final class SingleUseContinuation<Value: Sendable>: Sendable {
    private let continuation: Mutex<UnsafeContinuation<Value, Never>?>
    init(_ continuation: UnsafeContinuation<Value, Never>) { self.continuation = Mutex(continuation) }
    func resume(_ value: Value) {
        let waiting = continuation.withLock { waiting in
            defer { waiting = nil }
            return waiting
        }
        waiting?.resume(returning: value)
    }
}

extension HarnessNode {
    /// Sends a management command. Returns "done", "nothing to do", or the error code.
    package func manage(
        _ kind: String, _ key: String, _ command: Steering.Command
    ) async throws -> String {
        do {
            guard
                case .output(let output) = try await perform(
                    kind, key, .steer(Steering(command, by: "ada"))),
                let outcome = SteeringOutcome(output)
            else { return "no outcome" }
            return outcome.changed ? "done" : "nothing to do"
        } catch let error as ActorError { return "\(error.group).\(error.code)" }
    }
}
