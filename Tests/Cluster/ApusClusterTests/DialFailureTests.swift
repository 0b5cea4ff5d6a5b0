import ApusBase
import ApusClusterCore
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

    @Test("Another member at a node's address is reported once for each address")
    func takenAddressIsReportedOnce() {
        var failures = DialFailures()
        let node = NodeID(rawValue: 2)
        let ports: [UInt16] = [1, 1, 1, 2, 2]
        let reported = ports.filter {
            failures.recordOtherMember(at: MeshAddress(host: "a", port: $0), of: node)
        }
        #expect(reported == [1, 2])
    }
}
