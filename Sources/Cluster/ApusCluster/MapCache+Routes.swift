import ApusBase
import ApusClusterCore
import ApusProtocol
import Synchronization

/// Long polling for clients that cache the routing map.
extension MapCache {
    /// The maximum number of waiting clients. Additional clients get an immediate response and poll again
    /// later.
    static let routeWaitersMax = 20_000

    /// Returns the routing changes after `version`, or the full routing map if `version` is `nil`. Waits up
    /// to `limit` for a change. Returns `nil` if there is no map yet.
    func routes(after version: UInt64?, within limit: Duration, sourceNode: NodeID) async -> RoutingMap? {
        if limit > .zero {
            let id = registerRouteWaiter()
            let timer = Task { [self] in
                // Ignore the error, which only means that the wait ended early and cancelled this timer.
                try? await Task.sleep(for: limit)
                endRouteWait(id)
            }
            await withTaskCancellationHandler {
                await withCheckedContinuation { waitForRoutes(id, after: version, $0) }
            } onCancel: {
                endRouteWait(id)
            }
            timer.cancel()
        }
        return routeIndex.withLock { $0.index.routes(after: version, sourceNode: sourceNode) }
    }

    private func registerRouteWaiter() -> UInt64 {
        routeIndex.withLock { state in
            state.nextWaiter += 1
            state.waiters[state.nextWaiter] = .expected
            return state.nextWaiter
        }
    }

    private func waitForRoutes(
        _ id: UInt64, after version: UInt64?, _ continuation: CheckedContinuation<Void, Never>
    ) {
        let isOver = routeIndex.withLock { state in
            // Return without waiting if the waiter already timed out or was cancelled, too many clients are
            // waiting, or changes are available.
            guard state.waiters[id] != nil, state.waiters.count <= Self.routeWaitersMax,
                !state.index.hasChanges(after: version)
            else {
                state.waiters[id] = nil
                return true
            }
            state.waiters[id] = .waiting(after: version, continuation)
            return false
        }
        if isOver { continuation.resume() }
    }

    private func endRouteWait(_ id: UInt64) {
        let waiter = routeIndex.withLock { $0.waiters.removeValue(forKey: id) }
        waiter?.resume()
    }

    func publishRoutes(_ map: ClusterMap) {
        let ready = routeIndex.withLock { state in
            state.index.publish(map)
            let ready = state.waiters.filter { $0.value.isSatisfied(by: state.index) }
            for id in ready.keys { state.waiters[id] = nil }
            return ready.values
        }
        for waiter in ready { waiter.resume() }
    }

    struct RouteState {
        var index = RouteIndex()
        var waiters: [UInt64: RouteWaiter] = [:]
        var nextWaiter: UInt64 = 0
    }

    enum RouteWaiter {
        case expected
        case waiting(after: UInt64?, CheckedContinuation<Void, Never>)

        func isSatisfied(by index: RouteIndex) -> Bool {
            if case .waiting(let version, _) = self { index.hasChanges(after: version) } else { false }
        }

        func resume() {
            if case .waiting(_, let continuation) = self { continuation.resume() }
        }
    }
}
