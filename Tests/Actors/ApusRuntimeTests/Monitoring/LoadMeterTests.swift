import ApusBase
import ApusProtocol
import Testing

@testable import ApusRuntime

@Suite("Load and commit latency")
struct LoadMeterTests {
    @Test("Load covers two windows and then expires")
    func loadCoversTwoWindowsAndThenExpires() {
        var meter = LoadMeter()
        func rates(at seconds: UInt64) -> [Double]? {
            meter.entry(partition: PartitionID(0), node: NodeID(rawValue: 1), at: seconds * 1_000_000).map {
                [$0.requestsPerSecond, $0.recordsPerSecond, $0.bytesPerSecond]
            }
        }
        for second: UInt64 in 100..<135 {
            for _ in 0..<4 { meter.countRequest(at: second * 1_000_000) }
            meter.countRecord(bytes: 50, at: second * 1_000_000)
        }
        #expect(rates(at: 135) == [4, 1, 50])
        #expect(rates(at: 140) == [2, 0.5, 25])
        #expect(rates(at: 150) == nil)
    }

    @Test("A commit is timed from the sampled record")
    func aCommitIsTimedFromTheSampledRecord() {
        var meter = PartitionMeter()
        meter.didAppend(LogPosition(rawValue: 5), bytes: 1, at: 100)
        meter.didAppend(LogPosition(rawValue: 6), bytes: 1, at: 200)
        let latencies = [(4, 300), (5, 400), (6, 500)].map { (position: UInt64, time: UInt64) in
            meter.didCommit(through: LogPosition(rawValue: position), at: time)
        }
        #expect(latencies == [nil, 300, nil])
    }
}
