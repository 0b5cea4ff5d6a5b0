import Synchronization

/// The error that is thrown when a wait times out.
package struct DeadlineExceeded: Error, CustomStringConvertible {
    package var expectation: String
    package var limit: Duration
    package var description: String { "\(expectation) did not happen within \(limit)" }

    package init(expectation: String, limit: Duration) {
        self.expectation = expectation
        self.limit = limit
    }
}

/// A value that is set once, and that any number of tasks can await with a timeout.
package final class Promise<Value: Sendable>: Sendable {
    private struct State {
        var value: Value?
        var waiters: [Int: CheckedContinuation<Value, any Error>] = [:]
        var nextWaiterID = 0
    }

    private let state = Mutex(State())

    package init() {}

    /// Sets the value. Later calls are ignored.
    package func fulfil(_ value: Value) {
        let waiters = state.withLock { state in
            guard state.value == nil else { return [CheckedContinuation<Value, any Error>]() }
            state.value = value
            defer { state.waiters = [:] }
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.resume(returning: value) }
    }

    package var current: Value? { state.withLock { $0.value } }

    /// Waits for the value, and throws `DeadlineExceeded` after `limit`. `what` describes the value in the
    /// error.
    package func value(within limit: Duration, _ what: String) async throws -> Value {
        let number = state.withLock { state in
            state.nextWaiterID += 1
            return state.nextWaiterID
        }
        let timer = Task { [self] in
            // The sleep is cancelled if the value arrives before the timeout.
            guard (try? await Task.sleep(for: limit)) != nil else { return }
            state.withLock { $0.waiters.removeValue(forKey: number) }?
                .resume(throwing: DeadlineExceeded(expectation: what, limit: limit))
        }
        defer { timer.cancel() }
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let value = state.withLock { state in
                    if state.value == nil { state.waiters[number] = continuation }
                    return state.value
                }
                if let value { continuation.resume(returning: value) }
                if Task.isCancelled { cancel(number) }
            }
        } onCancel: {
            cancel(number)
        }
    }

    private func cancel(_ number: Int) {
        state.withLock { $0.waiters.removeValue(forKey: number) }?.resume(throwing: CancellationError())
    }
}
