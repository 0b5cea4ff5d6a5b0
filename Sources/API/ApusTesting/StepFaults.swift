import Apus
import ApusBase
import Synchronization

/// The failures and delays that a test injects before a step's effect runs.
final class StepFaults: Sendable {
    private struct Failure {
        var step: String
        var error: any Error
        var remainingCount: Int
    }

    private struct Sleeper {
        var number: UInt64
        var deadline: UInt64
        var continuation: CheckedContinuation<Void, any Error>
    }

    private struct State {
        var failures: [Failure] = []
        var delays: [String: Duration] = [:]
        var sleepers: [Sleeper] = []
        var lastNumber: UInt64 = 0
        /// The node's current incarnation. Delayed attempts of other incarnations are cancelled.
        var incarnation = 0
    }

    private let state = Mutex(State())
    /// The closures that replace remote tasks, by task name.
    let taskReplacements: Mutex<[String: RemoteJob.Replacement]> = Mutex([:])

    func fail(_ step: String, _ error: any Error, times: Int) {
        state.withLock { $0.failures.append(Failure(step: step, error: error, remainingCount: times)) }
    }

    func delay(_ step: String, by duration: Duration) { state.withLock { $0.delays[step] = duration } }

    /// The number of attempts that are waiting for virtual time to pass.
    var delayedAttemptCount: Int { state.withLock { $0.sleepers.count } }
    var nextWake: UInt64? { state.withLock { $0.sleepers.map(\.deadline).min() } }

    /// Starts a new incarnation, and cancels the delayed attempts of the previous one.
    func begin(incarnation: Int) {
        let lost = state.withLock { state in
            state.incarnation = incarnation
            return exchange(&state.sleepers, with: [])
        }
        for sleeper in lost { sleeper.continuation.resume(throwing: CancellationError()) }
    }

    func wake(at time: UInt64) {
        let due = state.withLock { state in
            let due = state.sleepers.filter { $0.deadline <= time }
            state.sleepers.removeAll { $0.deadline <= time }
            return due
        }
        for sleeper in due { sleeper.continuation.resume() }
    }

    /// Applies the delay and the failure that the test has injected for the current step. The host calls this
    /// method before each attempt runs its closure.
    func beforeEffect(in incarnation: Int, at now: Timestamp) async throws {
        guard let path = StepAttempt.current?.step else { return }
        let name = path.split(separator: "/").last.map(String.init) ?? path
        let (delay, error) = state.withLock { state -> (Duration?, (any Error)?) in
            let delay = state.delays[path] ?? state.delays[name]
            let place = state.failures.firstIndex {
                ($0.step == path || $0.step == name) && $0.remainingCount > 0
            }
            guard let place else { return (delay, nil) }
            state.failures[place].remainingCount -= 1
            return (delay, state.failures[place].error)
        }
        if let delay { try await sleep(until: (now + delay).rawValue, in: incarnation) }
        if let error { throw error }
    }

    private func sleep(until time: UInt64, in incarnation: Int) async throws {
        let number = state.withLock { state in
            state.lastNumber += 1
            return state.lastNumber
        }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let isLate = state.withLock { state in
                    state.sleepers.append(Sleeper(number: number, deadline: time, continuation: continuation))
                    return state.incarnation != incarnation
                }
                if isLate || Task.isCancelled { cancel(number) }
            }
        } onCancel: {
            cancel(number)
        }
    }

    private func cancel(_ number: UInt64) {
        let sleeper = state.withLock { state in
            state.sleepers.firstIndex { $0.number == number }.map { state.sleepers.remove(at: $0) }
        }
        sleeper?.continuation.resume(throwing: CancellationError())
    }
}
