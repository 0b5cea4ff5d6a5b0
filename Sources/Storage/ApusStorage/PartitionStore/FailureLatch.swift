import Synchronization

/// Holds the first error that stops the store, and reports it once. Nothing is acknowledged afterwards (R14).
final class FailureLatch: Sendable {
    private struct State {
        var error: StoreError?
        var onFailure: (@Sendable (StoreError) -> Void)?
    }
    private let state = Mutex(State())

    var error: StoreError? { state.withLock { $0.error } }

    func setOnFailure(_ notify: @escaping @Sendable (StoreError) -> Void) {
        state.withLock { $0.onFailure = notify }
    }

    func fail(_ error: StoreError) {
        let notify: (@Sendable (StoreError) -> Void)? = state.withLock { state in
            guard state.error == nil else { return nil }
            state.error = error
            return state.onFailure
        }
        notify?(error)
    }
}
