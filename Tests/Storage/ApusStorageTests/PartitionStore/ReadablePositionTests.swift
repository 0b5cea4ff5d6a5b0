import ApusBase
import Testing

@testable import ApusStorage

@Suite("The readable position of a state store")
struct ReadablePositionTests {
    @Test("D120: only committed epoch starts directly after the applied position count as readable")
    func onlyEpochStartsAreSkipped() {
        var random = SplitMix64(seed: 1)
        let partition = PartitionID(0)
        for _ in 0..<200 {
            let kinds: [JournalRecord.Kind] = (0..<4).map { _ in
                Bool.random(using: &random) ? .turn : .epochStart
            }
            let entries: [JournalEntry] = zip(UInt64(1)..., kinds).map { number, kind in
                let header = [JournalRecord.version, kind.rawValue]
                return .record(
                    SealedRecord(
                        partition: partition, position: LogPosition(rawValue: number), hash: 0, bytes: header)
                )
            }
            var queue = ApplyQueue(applied: [.zero], urgentBytes: .max)
            _ = queue.add(entries[...], marks: [])
            let committed = UInt64.random(in: 0...4, using: &random)
            _ = queue.commit([DurableMark(partition: partition, position: LogPosition(rawValue: committed))])
            let expected = kinds.prefix(Int(committed)).prefix { $0 == .epochStart }.count
            #expect(queue.readablePosition(0, applied: .zero).rawValue == UInt64(expected))
            // A record that is being applied may change data.
            _ = queue.take(0, recordsMax: 1)
            #expect(queue.readablePosition(0, applied: .zero) == .zero)
        }
    }
}
