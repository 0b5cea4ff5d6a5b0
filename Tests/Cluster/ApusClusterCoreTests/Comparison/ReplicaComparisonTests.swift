import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Comparing replicas") struct ReplicaComparisonTests {
    private let nodes: [NodeID] = (1...3).map { NodeID(rawValue: $0) }

    @Test("D223: each verdict is right despite writes, restarts, and lost or late digests", arguments: 0..<20)
    func verdictsAreRight(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        let faultyNode: NodeID = nodes[seed % 3]
        let faultyRange = UInt8(seed % 4)
        var comparison = ReplicaComparison(
            me: nodes[0], partitionCount: 2, resuming: PartitionID(1), after: [2])
        var inFlight: [(message: ComparisonMessage, node: NodeID)] = []
        var verdicts: Set<ComparisonMessage> = []
        for time: UInt64 in 1...600 {
            if random.next() % 30 == 0 {
                comparison = ReplicaComparison(
                    me: nodes[0], partitionCount: 2, resuming: comparison.partition, after: comparison.cursor)
            }
            let subject = ReplicaComparison.Subject(
                commitPosition: LogPosition(rawValue: time), nodes: Set(nodes))
            let request: ComparisonMessage? = comparison.tick { _ in subject }?.message
            if let request, case .request(let range) = request.body {
                let index: UInt8 = range.cursor.first ?? 0
                for node in nodes where random.next() % 20 != 0 {
                    let isWrong: Bool =
                        request.partition.rawValue == 1 && node == faultyNode && index == faultyRange
                    let digest = ComparisonMessage.Digest(
                        recordHash: time, value: isWrong ? 0 : time, nextCursor: index < 3 ? [index + 1] : nil
                    )
                    inFlight.append((ComparisonMessage(request.partition, .digest(range, digest)), node))
                }
            }
            inFlight.shuffle(using: &random)
            while random.next() % 3 != 0, let reply = inFlight.popLast() {
                if let verdict = comparison.receive(reply.message, from: reply.node) {
                    verdicts.insert(verdict.message)
                }
            }
        }
        let differing: [NodeID] = faultyNode == nodes[0] ? [nodes[1], nodes[2]] : [faultyNode]
        let expected: Set<ComparisonMessage> = [
            ComparisonMessage(PartitionID(0), .verdict(differing: [])),
            ComparisonMessage(PartitionID(1), .verdict(differing: differing)),
        ]
        #expect(verdicts == expected)
    }

    @Test("Messages and reports have fixed encodings")
    func encodingsAreStable() throws {
        let range = ComparisonMessage.ContentRange(position: LogPosition(rawValue: 5), cursor: [6])
        let digest = ComparisonMessage.Digest(recordHash: 7, value: 8, nextCursor: [9])
        let golden: [ComparisonMessage.Body: [UInt8]] = [
            .request(range): [1, 4, 1, 5, 1, 6], .verdict(differing: [nodes[1]]): [1, 4, 3, 1, 2],
            .digest(range, digest): [
                1, 4, 2, 5, 1, 6, 7, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 1, 1, 9,
            ],
        ]
        for (body, bytes) in golden {
            #expect(ComparisonMessage(PartitionID(4), body).encoded() == bytes)
            #expect(try ComparisonMessage.decode(bytes).body == body)
        }
        var status = FormatStatus(release: "1", supported: .v7, automatic: .v7)
        status.sqliteVersion = "3"
        status.report = NodeReport()
        status.report?.differingPartitions = [PartitionID(4)]
        #expect(status.encoded().suffix(2) == [1, 4])
        #expect(try FormatStatus.decode(status.encoded()) == status)
        #expect(try FormatStatus.decode(status.encoded() + [99]) == status, "later fields are skipped")
    }
}
