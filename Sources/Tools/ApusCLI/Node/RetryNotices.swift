import ApusProtocol
import ApusTransport
import Synchronization

/// Explains why a command is retrying. Each notice appears once, even if many requests fail together.
package final class RetryNotices: Sendable {
    /// A failover usually ends within this time, and needs no notice.
    private static let silenceMax: Duration = .seconds(2)

    private let hasReportedUpgrade: Atomic<Bool> = Atomic(false)
    private let hasReportedFailure: Atomic<Bool> = Atomic(false)

    package init() {}

    /// Returns the line to print before a request is sent again, if one is due.
    /// - Parameter elapsed: The time since the request was first sent.
    package func notice(of failure: OperatorFailure, after elapsed: Duration) -> String? {
        switch failure {
        case .refused(let cause) where cause.is(.upgradePending):
            if hasReportedUpgrade.exchange(true, ordering: .relaxed) { return nil }
            return "waiting for an upgrade: \(cause.message)"
        case .unreachable(_, .timedOut):
            // A request that waits for a run's result also times out on a healthy node.
            return nil
        default:
            guard elapsed >= Self.silenceMax else { return nil }
            if hasReportedFailure.exchange(true, ordering: .relaxed) { return nil }
            return "retrying: \(Phrases.oneLine(failure.description))"
        }
    }
}
