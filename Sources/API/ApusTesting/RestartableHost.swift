import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization

/// The restartable actor host behind `TestNode`. After a simulated crash, a new host starts from the durable
/// data, and pending requests are resent with their original IDs, as a client would do. It is thread-safe.
final class RestartableHost: MonitoredHosts {
    struct HostInstance {
        var number: Int
        var store: MemoryStore
        var host: ActorHost
    }

    private struct Call {
        var request: ActorRequest
        var reply: @Sendable (Result<ActorReply, ActorError>) -> Void
        /// The token for abandoning the request, or nil until the request is submitted to the current host.
        var token: RequestToken?
        /// The incarnation that last received the call. It prevents a duplicate send if the host crashes
        /// during `submit`.
        var incarnation: Int?
        let fence = StreamFence()
    }

    private struct State {
        var instance: HostInstance
        var definitions: [any ActorKindDefinition]
        var calls: [UInt64: Call] = [:]
        /// The pending `activity(of:)` calls.
        var activityWaiters: [UInt64: CheckedContinuation<HostActivity?, Never>] = [:]
        var lastNumber: UInt64 = 0
        var hasDeployed: Bool = false
    }

    let clock: ManualClock
    private let settings: HostSettings
    private let logger: Logger
    private let state: Mutex<State>
    private let crashPlan = CrashPlan.current
    let faults: StepFaults
    /// The webhooks of the most recently deployed registry.
    let webhooks: Mutex<[WebhookRoute]> = Mutex([])
    let access: UserAccess

    init(
        _ definitions: [any ActorKindDefinition], clock: ManualClock, settings: HostSettings, logger: Logger,
        faults: StepFaults
    ) {
        self.faults = faults
        self.clock = clock
        self.settings = settings
        self.logger = logger
        access = UserAccess(definitions, logger: logger)
        let store = MemoryStore(
            crashAfter: crashPlan?.recordsBeforeCrash ?? ForcedDisturbance.recordsBeforeCrash)
        let host = Self.makeHost(definitions, store, clock, settings, logger, faults, incarnation: 0)
        state = Mutex(
            State(instance: HostInstance(number: 0, store: store, host: host), definitions: definitions))
        clock.onAdvance { [weak self] in self?.instance.host.clockDidAdvance() }
        armCrashPoint(instance)
    }

    private static func makeHost(
        _ definitions: [any ActorKindDefinition], _ store: MemoryStore, _ clock: ManualClock,
        _ settings: HostSettings, _ logger: Logger, _ faults: StepFaults, incarnation: Int
    ) -> ActorHost {
        var settings = settings
        settings.beforeEffect = { try await faults.beforeEffect(in: incarnation, at: clock.reading().wall) }
        settings.taskReplacement = { name in faults.taskReplacements.withLock { $0[name] } }
        return ActorHost(kinds: definitions, store: store, clock: clock, settings: settings, logger: logger) {
            _ in
        }
    }

    var instance: HostInstance { state.withLock { $0.instance } }

    // MARK: Crashes

    /// Crashes this incarnation when its store reaches the planned crash point.
    private func armCrashPoint(_ instance: HostInstance) {
        instance.store.onCrash { [weak self] in
            // Crash in a new task, because this thread belongs to the host that is about to be abandoned.
            Task.detached { self?.crash(instance.number) }
        }
    }

    /// Simulates a process crash and starts the next incarnation.
    /// - Parameter number: The incarnation to crash. Does nothing if it has already ended.
    /// - Parameter program: The kinds for the next incarnation, or nil to keep the current ones.
    func crash(_ number: Int? = nil, into program: [any ActorKindDefinition]? = nil) {
        if let program { access.deploy(program) }
        typealias ActivityWaiters = [CheckedContinuation<HostActivity?, Never>]
        let made = state.withLock {
            state -> (old: MemoryStore, new: HostInstance, activityWaiters: ActivityWaiters)? in
            let old = state.instance
            guard old.number >= 0, number == nil || number == old.number else { return nil }
            if old.store.hasReachedCrashPoint { crashPlan?.markReached() }
            if crashPlan == nil { ForcedDisturbance.reportRestart(from: old.store) }
            old.host.abandon()
            faults.begin(incarnation: old.number + 1)
            state.definitions = program ?? state.definitions
            if program != nil { state.hasDeployed = true }
            var settings = settings
            settings.isFirstProgram = !state.hasDeployed
            let store = old.store.reopened()
            let host = Self.makeHost(
                state.definitions, store, clock, settings, logger, faults, incarnation: old.number + 1)
            state.instance = HostInstance(number: old.number + 1, store: store, host: host)
            for call in state.calls.keys { state.calls[call]?.token = nil }
            return (old.store, state.instance, Array(exchange(&state.activityWaiters, with: [:]).values))
        }
        guard let made else { return }
        for waiter in made.activityWaiters { waiter.resume(returning: nil) }
        made.old.crash()
        armCrashPoint(made.new)
        for call in state.withLock({ $0.calls.keys.sorted() }) { send(call) }
    }

    func shutDown() {
        let (instance, activityWaiters) = state.withLock { state in
            // Set the number to -1, so that crashing the store below does not start a new host.
            defer {
                state.instance.number = -1
                state.activityWaiters = [:]
            }
            return (state.instance, Array(state.activityWaiters.values))
        }
        for waiter in activityWaiters { waiter.resume(returning: nil) }
        instance.host.abandon()
        instance.store.crash()
        faults.begin(incarnation: -1)
    }

    /// Returns a host's current activity, or nil if the host crashes or shuts down before it responds.
    func activity(of instance: HostInstance) async -> HostActivity? {
        await withCheckedContinuation { continuation in
            let waiter = state.withLock { state -> UInt64? in
                guard state.instance.number == instance.number, instance.number >= 0 else { return nil }
                state.lastNumber += 1
                state.activityWaiters[state.lastNumber] = continuation
                return state.lastNumber
            }
            guard let waiter else { return continuation.resume(returning: nil) }
            Task {
                let activity = await instance.host.activity()
                self.state.withLock { $0.activityWaiters.removeValue(forKey: waiter) }?.resume(
                    returning: activity)
            }
        }
    }

    /// Writes the step attempts that are in progress to their runs' histories now. A real node does this
    /// after a short delay.
    func recordRunningAttempts() async {
        let instance = instance
        instance.host.recordRunningAttempts()
        // Make two round trips to the host. The first waits until the records are created, and the second
        // waits until they are written.
        for _ in 0..<2 { _ = await activity(of: instance) }
    }

    // MARK: ActorService

    var kinds: [String] { instance.host.kinds }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        var request = request
        // Remove the deadline, because it is in real time and the node uses virtual time.
        request.timeLeftMillis = nil
        let number = state.withLock { state in
            state.lastNumber += 1
            state.calls[state.lastNumber] = Call(request: request, reply: reply)
            return state.lastNumber
        }
        send(number)
        return RequestToken(rawValue: number)
    }

    private func send(_ number: UInt64) {
        let work = state.withLock { state -> (Call, HostInstance)? in
            guard let call = state.calls[number], call.incarnation != state.instance.number else {
                return nil
            }
            state.calls[number]?.incarnation = state.instance.number
            return (call, state.instance)
        }
        guard let (call, instance) = work else { return }
        let request = call.fence.prepare(call.request, attempt: instance.number)
        let token = instance.host.submit(request) { [weak self, incarnation = instance.number] result in
            let call = self?.state.withLock { state in
                state.instance.number == incarnation ? state.calls.removeValue(forKey: number) : nil
            }
            call?.reply(result)
        }
        state.withLock { state in
            if state.instance.number == instance.number { state.calls[number]?.token = token }
        }
    }

    var pendingCalls: [RequestToken: ActorRequest] {
        let calls = state.withLock { $0.calls }
        return Dictionary(uniqueKeysWithValues: calls.map { (RequestToken(rawValue: $0), $1.request) })
    }

    func fail(_ token: RequestToken, with error: ActorError) { removeCall(token)?.reply(.failure(error)) }

    func abandon(_ token: RequestToken) { _ = removeCall(token) }

    private func removeCall(_ token: RequestToken) -> Call? {
        let found = state.withLock { state in
            state.calls.removeValue(forKey: token.rawValue).map { ($0, state.instance.host) }
        }
        guard let (call, host) = found else { return nil }
        if let hostToken = call.token { host.abandon(hostToken) }
        return call
    }

    func events(of kind: ActorKind) throws(ActorError) -> [String] { try instance.host.events(of: kind) }

    var virtualTime: UInt64? { clock.reading().wall.rawValue }
    func status() async -> Payload { await instance.host.status() }
    func busiest(limit: Int) async -> LoadDocument { await instance.host.busiest(limit: limit) }
    func metrics() async -> [NodeMetric] { await instance.host.metrics() }

    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        try await instance.host.list(kind: kind, after: after, limit: limit)
    }
}

extension RestartableHost: ActorSearching {
    var attributeSchemas: [String: AttributeSchema] { instance.host.attributeSchemas }

    func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        try await instance.host.search(search)
    }
}
