import Foundation
import NIOCore
import NIOPosix
import Synchronization

/// Suspends requests to one server until `Admission` admits or rejects them.
final class ServerGate: Sendable {
    /// The permission to send one request. Release it exactly once.
    struct Permit: Sendable {
        let pool: Int
        /// Whether the request might be sent on an idle connection from an earlier request.
        let mayReuseConnection: Bool
        fileprivate let gate: ServerGate
        fileprivate let start = ContinuousClock.now

        /// Records that a later request may reuse this request's connection.
        func countIdleConnection() {
            gate.state.withLock { $0.idleConnections += 1 }
        }

        func release(succeeded: Bool) {
            gate.update { state in
                state.admission.finish(pool: pool, after: succeeded ? .now - start : nil)
            }
        }
    }

    private struct State {
        var admission: Admission
        var continuations: [Int: CheckedContinuation<Permit, any Error>] = [:]
        var isTicking = false
        /// An upper bound on the number of idle connections. async-http-client does not report the exact
        /// number.
        var idleConnections = 0
    }

    private let name: String
    private let state: Mutex<State>
    private let requestCounter = Atomic<Int>(0)

    init(name: String) {
        self.name = name
        // Limit the requests to one server to a quarter of the process's file descriptors.
        let openFilesMax = sysconf(Int32(_SC_OPEN_MAX))
        let limitMax = openFilesMax > 0 ? min(4_096, max(64, openFilesMax / 4)) : 4_096
        state = Mutex(State(admission: Admission(limitMax: limitMax)))
    }

    var isInUse: Bool { state.withLock { $0.admission.activeCount > 0 } }

    /// Waits for permission to send a request that has the given timeout.
    func acquire(timeout: Duration) async throws -> Permit {
        let request = requestCounter.add(1, ordering: .relaxed).newValue
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                update { state in
                    state.continuations[request] = continuation
                    return state.admission.enqueue(request, timeout: timeout)
                }
                if Task.isCancelled { cancel(request) }
            }
        } onCancel: {
            cancel(request)
        }
    }

    private func cancel(_ request: Int) {
        let continuation = state.withLock { state in
            let continuation = state.continuations.removeValue(forKey: request)
            if continuation != nil { state.admission.cancel(request) }
            return continuation
        }
        continuation?.resume(throwing: CancellationError())
    }

    /// Applies a change, and resumes the affected requests outside the lock.
    private func update(_ change: (inout State) -> [Admission.Decision]) {
        var outcomes: [(CheckedContinuation<Permit, any Error>?, Result<Permit, any Error>)] = []
        var startsTimer = false
        state.withLock { state in
            for decision in change(&state) {
                switch decision {
                case .send(let request, let pool):
                    let permit = Permit(pool: pool, mayReuseConnection: state.idleConnections > 0, gate: self)
                    state.idleConnections = max(0, state.idleConnections - 1)
                    outcomes.append((state.continuations.removeValue(forKey: request), .success(permit)))
                case .reject(let request):
                    let error = HTTPCallError.unreachable("too many concurrent requests to \(name)")
                    outcomes.append((state.continuations.removeValue(forKey: request), .failure(error)))
                }
            }
            startsTimer = state.admission.hasWaiters && !state.isTicking
            if startsTimer { state.isTicking = true }
        }
        for (continuation, result) in outcomes { continuation?.resume(with: result) }
        guard startsTimer else { return }
        MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: TimeAmount(Admission.tickInterval)) {
            self.update { state in
                state.isTicking = false
                return state.admission.tick()
            }
        }
    }
}
