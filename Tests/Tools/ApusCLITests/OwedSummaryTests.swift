import ApusProtocol
import Testing

@testable import ApusCLI

@Suite("The advice of `apus runs owed`")
struct OwedSummaryTests {
    @Test("A deferred rollback is settled before a reversal by hand, and any other after it")
    func adviceMatchesRollback() {
        var rollback = ListOwedRollbacks.Rollback()
        rollback.canRetry = true
        rollback.isDeferred = true
        var summary = OwedSummary()
        summary.add(rollback)
        #expect(summary.text.contains("first run its `settle`") && !summary.text.contains("by hand and run"))
        rollback.isDeferred = nil
        summary.add(rollback)
        #expect(summary.text.contains("for the others, read each error, then retry 1 with"))
    }
}
