import NIOCore
import Synchronization

/// Tracks the drain period between a stop signal and the closing of the port. Load balancers keep sending
/// requests until their next health check, so the node keeps serving.
final class DrainTracker: Sendable {
    /// Draining ends after this long without a request.
    static let quietPeriod = Duration.seconds(1)

    private let isDraining = Atomic<Bool>(false)
    private let lastRequest = Atomic<UInt64>(0)

    var hasBegun: Bool { isDraining.load(ordering: .relaxed) }

    func begin() { isDraining.store(true, ordering: .relaxed) }

    func recordRequest() { lastRequest.store(NIODeadline.now().uptimeNanoseconds, ordering: .relaxed) }

    /// Waits until no request has arrived for `quietPeriod`, or until `limit` has passed.
    func awaitQuiet(within limit: Duration) async {
        let end = ContinuousClock.now + limit
        while true {
            let age = NIODeadline.now().uptimeNanoseconds &- lastRequest.load(ordering: .relaxed)
            let left = Self.quietPeriod - .nanoseconds(Int64(clamping: age))
            guard left > .zero, ContinuousClock.now < end else { return }
            try? await Task.sleep(for: min(left, end - .now))
        }
    }
}
