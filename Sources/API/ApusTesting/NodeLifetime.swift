import Synchronization

/// Stops a test's hosts and all their clients when the last node, cluster or user that refers to them is
/// deallocated. Each `deploy(switchingTo:)` creates another `TestNode` for the same host.
final class NodeLifetime: Sendable {
    private let cleanups: Mutex<[@Sendable () async -> Void]>

    /// - Parameter shutDown: Stops the hosts. It runs after all other cleanups.
    init(shutDown: @escaping @Sendable () -> Void) { cleanups = Mutex([shutDown]) }

    deinit {
        Task { [all = cleanups.withLock { $0 }] in for cleanup in all { await cleanup() } }
    }

    func add(_ cleanup: @escaping @Sendable () async -> Void) {
        cleanups.withLock { $0.insert(cleanup, at: 0) }
    }

    func runCleanups() async { for cleanup in cleanups.withLock({ $0 }) { await cleanup() } }
}
