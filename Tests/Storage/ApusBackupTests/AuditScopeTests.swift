import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import ApusBackup

@Suite("Dividing the audit of a continuous backup among nodes", .timeLimit(.minutes(5)))
struct AuditScopeTests {
    /// Returns an auditor that has found its scope and listed its generations.
    private func settledAuditor(of node: ContinuousBackup) async throws -> Auditor {
        var auditor = Auditor(node)
        for _ in 0..<2 { try await auditor.run() }
        return auditor
    }

    private func problemCount(of node: ContinuousBackup) -> Double? {
        node.metrics().first { $0.name == "apus_backup_problems" }?.value
    }

    /// Returns the reads and listings of one audit of each node.
    private func requestCounts(nodeCount: Int) async throws -> [Int] {
        let history = try await BackupHistory(nodeCount: nodeCount)
        var counts: [Int] = []
        for node in history.nodes {
            var auditor = try await settledAuditor(of: node)
            history.folder.requestCount.withLock { $0 = 0 }
            try await auditor.run()
            counts.append(history.folder.requestCount.withLock { $0 })
            #expect(problemCount(of: node) == 0)
        }
        return counts
    }

    @Test("Only one node's requests grow with the cluster")
    func requestsAreLinear() async throws {
        let small: [Int] = try await requestCounts(nodeCount: 2)
        let large: [Int] = try await requestCounts(nodeCount: 4)
        #expect(Array(large.dropFirst()) == [small[1], small[1], small[1]])
        #expect(large[0] <= 2 * small[0])
    }

    @Test(
        "D66: the reviewer notices a silent node, and the others notice a silent reviewer", arguments: 0..<2)
    func silenceIsNoticed(silent: Int) async throws {
        let history = try await BackupHistory()
        let node: ContinuousBackup = history.nodes[1 - silent]
        var auditor = try await settledAuditor(of: node)
        history.advance(seconds: 60)
        try await history.ship([node])
        for _ in 0...ContinuousBackup.toleratedLapses { try await auditor.run() }
        #expect(problemCount(of: node) == 1)
    }

    @Test("D66: a node that is not the reviewer notices the loss of its segment", arguments: [false, true])
    func lostSegmentIsNoticed(isFromFormerOwner: Bool) async throws {
        let history = try await BackupHistory(nodeCount: 3)
        history.advance(seconds: 1)
        try await history.write(2)
        try await history.ship()
        let segments: [String] = history.folder.names.filter { $0.hasSuffix(".log") }
        if isFromFormerOwner { try await history.handOver(2, to: 1) }
        let node: ContinuousBackup = history.nodes[history.owners[2]]
        var auditor = try await settledAuditor(of: node)
        #expect(problemCount(of: node) == 0)
        for segment in segments { history.folder.write([0], to: segment) }
        try await auditor.run()
        #expect(problemCount(of: node) == 1)
    }
}
