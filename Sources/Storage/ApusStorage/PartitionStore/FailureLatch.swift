import Synchronization

/// Records the store's first fatal error, and calls the failure handler once. After a failure, the store
/// acknowledges no more writes (R14).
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
