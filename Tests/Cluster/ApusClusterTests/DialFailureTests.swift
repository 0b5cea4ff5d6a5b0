import ApusBase
import Testing

@testable import ApusCluster

@Suite("Warnings about failed dials")
struct DialFailureTests {
    @Test("Each outage is reported once, when it has lasted")
    func outageIsReportedOnce() {
        var failures = DialFailures()
        let node = NodeID(rawValue: 2)
        #expect((0..<30).filter { failures.recordFailure(to: node, at: .seconds($0)) } == [10])
        failures.recordConnection(to: node)
        #expect((40..<70).filter { failures.recordFailure(to: node, at: .seconds($0)) } == [50])
    }
}
