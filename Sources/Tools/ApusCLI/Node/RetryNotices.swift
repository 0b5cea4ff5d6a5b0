import ApusProtocol
import ApusTransport
import Synchronization

/// Explains why a command is retrying. Each notice appears once, even if many requests fail together.
package final class RetryNotices: Sendable {
    /// A failover usually ends within this time, and needs no notice.
    private static let silenceMax: Duration = .seconds(2)

    private let isTerminal: Bool
    private let hasReportedUpgrade: Atomic<Bool> = Atomic(false)
    private let hasReportedFailure: Atomic<Bool> = Atomic(false)

    /// - Parameter isTerminal: Whether the notices go to a terminal. A script may treat any message as a
    ///   failure, so it receives only the notice of a pending upgrade.
    package init(isTerminal: Bool) { self.isTerminal = isTerminal }

    /// Returns the line to print before a request is sent again, if one is due.
    /// - Parameter elapsed: The time since the request was first sent.
    package func notice(of failure: OperatorFailure, after elapsed: Duration) -> String? {
        switch failure {
        case .refused(let cause) where cause.is(.upgradePending):
            if hasReportedUpgrade.exchange(true, ordering: .relaxed) { return nil }
            return "waiting for an upgrade: \(cause.message)"
        case .unreachable(_, let cause) where cause.mayHaveArrived:
            // A timeout or a proxy also ends a long wait on a healthy node.
            return nil
        default:
            guard isTerminal, elapsed >= Self.silenceMax else { return nil }
            if hasReportedFailure.exchange(true, ordering: .relaxed) { return nil }
            return "retrying: \(Phrases.oneLine(failure.description))"
        }
    }
}
