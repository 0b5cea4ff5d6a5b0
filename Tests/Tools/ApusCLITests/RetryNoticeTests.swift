import ApusBase
import ApusCLI
import ApusProtocol
import ApusTransport
import Testing

@Suite("The notices of a command that retries")
struct RetryNoticeTests {
    private let notices = RetryNotices(isTerminal: true)
    private let unavailable = OperatorFailure.refused(ActorError(.nodeUnavailable, "no owner"))
    private let outdated = OperatorFailure.refused(ActorError(.upgradePending, "needs version 9"))

    @Test("A lasting failure is reported once, and a short failover is not reported")
    func lastingFailureIsReportedOnce() {
        #expect(notices.notice(of: unavailable, after: .seconds(1)) == nil)
        #expect(notices.notice(of: unavailable, after: .seconds(2)) == "retrying: no owner")
        #expect(notices.notice(of: unavailable, after: .seconds(30)) == nil)
    }

    @Test("A pending upgrade is reported at once, and does not hide a later failure")
    func pendingUpgradeIsReportedAtOnce() {
        #expect(notices.notice(of: outdated, after: .zero) == "waiting for an upgrade: needs version 9")
        #expect(notices.notice(of: outdated, after: .seconds(5)) == nil)
        #expect(notices.notice(of: unavailable, after: .seconds(6)) == "retrying: no owner")
    }

    @Test("A script receives only the notice of a pending upgrade")
    func scriptReceivesOnlyUpgradeNotice() {
        let notices = RetryNotices(isTerminal: false)
        #expect(notices.notice(of: unavailable, after: .seconds(30)) == nil)
        #expect(notices.notice(of: outdated, after: .zero) == "waiting for an upgrade: needs version 9")
    }

    @Test("A stopped node is reported, but a long wait for a result is not")
    func stoppedNodeIsReported() throws {
        #expect(notices.notice(of: .unreachable(.localDefault, .timedOut), after: .seconds(30)) == nil)
        #expect(notices.notice(of: .unreachable(.localDefault, .closedByPeer), after: .seconds(30)) == nil)
        let stopped = OperatorFailure.unreachable(.localDefault, .unreachable("connection refused"))
        let notice = try #require(notices.notice(of: stopped, after: .seconds(31)))
        #expect(notice.hasPrefix("retrying: cannot connect to"))
    }
}
