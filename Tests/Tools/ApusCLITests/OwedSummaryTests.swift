import ApusBase
import ApusProtocol
import ArgumentParser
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

    @Test("The keys of a loop's pruned rollbacks are printed whole")
    func prunedKeysAreNotTruncated() throws {
        let keys: [String] = (0..<100).map { "key-\($0)." }
        var rollback = ListOwedRollbacks.Rollback()
        rollback.operation = "legs/(pruned)"
        rollback.input = .array(keys.map(JSONValue.string))
        let address: ActorAddress = try AddressArguments.parse(["trip", "a"]).address
        let text: String = rollback.lines(of: address).joined()
        #expect(keys.allSatisfy { text.contains($0) })
    }
}
