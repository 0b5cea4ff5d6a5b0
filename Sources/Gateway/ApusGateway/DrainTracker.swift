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

    /// The time at which the quiet period ends, unless another request arrives.
    var quietAt: NIODeadline {
        NIODeadline.uptimeNanoseconds(lastRequest.load(ordering: .relaxed)) + TimeAmount(Self.quietPeriod)
    }

    func recordRequest(at time: NIODeadline = .now()) {
        lastRequest.store(time.uptimeNanoseconds, ordering: .relaxed)
    }

    /// Waits until no request has arrived for `quietPeriod`, or until `limit` has passed. Tests replace `now`
    /// and `sleep` with a virtual clock.
    func awaitQuiet(
        within limit: Duration, now: () -> NIODeadline = { .now() },
        sleep: (TimeAmount) async -> Void = { try? await Task.sleep(for: Duration($0)) }
    ) async {
        let deadline = now() + TimeAmount(limit)
        while true {
            let timeLeft: TimeAmount = min(quietAt, deadline) - now()
            guard timeLeft > .zero else { return }
            await sleep(timeLeft)
        }
    }
}
