import Apus
import Synchronization

/// The external services that steps call. They log every call, and can hang or reject it.
final class MockServices: Sendable {
    enum Mode: String, Codable { case normal, hanging, rejecting }

    /// The condition under which a step is compensated.
    enum Compensation { case never, always }

    struct Effect {
        enum Outcome { case inFlight, completed, rejected, cutOff, lostInCrash }

        let actor: String
        let step: String
        /// The step name and job ID, which identify a call across retries independently of its idempotency
        /// key.
        let workID: String
        let key: String
        /// The step's path in the history.
        let path: String
        let compensation: Compensation
        /// The idempotency key of the call that this call compensates.
        let reversedKey: String?
        let process: Int
        var outcome = Outcome.inFlight

        var needsCompensation: Bool { compensation == .always }
    }

    private struct State {
        var effects: [Effect] = []
        var modes: [String: Mode] = [:]
        /// The continuations that notify in-flight calls of a mode change, keyed by index in `effects`.
        var waiters: [Int: AsyncStream<Void>.Continuation] = [:]
        var processCount = 0
        var crashedProcesses: Set<Int> = []
    }

    private let state = Mutex(State())

    var effects: [Effect] { state.withLock { $0.effects } }

    /// The number of in-flight calls that are blocked because their service is in `hanging` mode.
    var hangingCount: Int {
        state.withLock { state in
            state.waiters.keys.count {
                state.effects[$0].outcome == .inFlight && state.modes[state.effects[$0].step] == .hanging
            }
        }
    }

    func mode(of step: String) -> Mode { state.withLock { $0.modes[step] ?? .normal } }

    func set(_ mode: Mode, for step: String) {
        let waiters = state.withLock { state in
            state.modes[step] = mode
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.yield() }
    }

    /// Returns the client for one process of a node.
    func connect() -> ServiceClient {
        state.withLock { state in
            state.processCount += 1
            return ServiceClient(services: self, process: state.processCount)
        }
    }

    /// Marks a stopped or crashed process's in-flight calls as lost, and ignores its later calls.
    func disconnect(_ client: ServiceClient) {
        state.withLock { state in
            state.crashedProcesses.insert(client.process)
            for (index, effect) in state.effects.enumerated()
            where effect.process == client.process && effect.outcome == .inFlight {
                state.effects[index].outcome = .lostInCrash
                state.waiters[index] = nil
            }
        }
    }

    fileprivate func perform(_ effect: Effect) async throws {
        let (changes, waiter) = AsyncStream<Void>.makeStream()
        let index = state.withLock { state -> Int? in
            guard !state.crashedProcesses.contains(effect.process) else { return nil }
            state.effects.append(effect)
            state.waiters[state.effects.count - 1] = waiter
            return state.effects.count - 1
        }
        guard let index else {
            // The caller's node has crashed. Hang instead of throwing, because the node could still record a
            // failed attempt.
            try await Task.sleep(for: .seconds(3_600))
            throw CancellationError()
        }
        waiter.yield()
        var outcome = Effect.Outcome.cutOff
        for await _ in changes {
            let mode = mode(of: effect.step)
            if mode == .hanging { continue }
            outcome = mode == .normal ? .completed : .rejected
            break
        }
        state.withLock { [outcome] state in
            if state.waiters.removeValue(forKey: index) != nil { state.effects[index].outcome = outcome }
        }
        if outcome == .cutOff { throw CancellationError() }
        if outcome == .rejected { throw Unretryable("the service rejected \(effect.workID)") }
    }
}

/// The connection of one node process to the mock services.
struct ServiceClient: Sendable {
    static let compensationStep = "compensate"

    let services: MockServices
    fileprivate let process: Int

    /// Calls the mock service named `step` for the job `id`, with the current step's idempotency key.
    func call(_ step: String, _ id: Int, compensation: MockServices.Compensation = .never) async throws {
        try await call(step, work: "\(step) \(id)", compensation)
    }

    /// Compensates the effect of `call` with the same arguments.
    func compensate(_ step: String, _ id: Int) async throws {
        try await call(
            Self.compensationStep, work: "\(Self.compensationStep) \(step) \(id)", .never,
            reversing: ReversedOperation.current.idempotencyKey)
    }

    private func call(
        _ step: String, work: String, _ compensation: MockServices.Compensation, reversing key: String? = nil
    ) async throws {
        guard let attempt = StepAttempt.current else { throw Unretryable("\(step) is not inside a step") }
        try await services.perform(
            MockServices.Effect(
                actor: String(attempt.actor.dropFirst("subject/".count)), step: step, workID: work,
                key: attempt.idempotencyKey, path: attempt.step, compensation: compensation,
                reversedKey: key, process: process))
    }
}
