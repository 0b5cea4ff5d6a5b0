import ApusBase
import ApusProtocol

/// Measures the recent load of an actor or a partition, over the current window and the one before it.
struct LoadMeter {
    static let windowMicros: UInt64 = 10_000_000

    private struct Counts {
        var requests: UInt64 = 0
        var records: UInt64 = 0
        var bytes: UInt64 = 0
    }

    private var window: UInt64 = 0
    private var current = Counts()
    private var previous = Counts()

    /// Counts a request at `now`, in microseconds of the monotonic clock.
    mutating func countRequest(at now: UInt64) {
        advance(to: now)
        current.requests += 1
    }

    mutating func countRecord(bytes: Int, at now: UInt64) {
        advance(to: now)
        current.records += 1
        current.bytes += UInt64(bytes)
    }

    /// Returns the requests, records and bytes per second over the current and previous windows, or nil if
    /// there was no load.
    func entry(partition: PartitionID, node: NodeID, at now: UInt64) -> LoadDocument.Entry? {
        var meter = self
        meter.advance(to: now)
        let current = meter.current
        let previous = meter.previous
        let seconds = Double(Self.windowMicros + now % Self.windowMicros) / 1e6
        let entry = LoadDocument.Entry(
            partition: partition.rawValue, node: node.rawValue,
            requests: Double(current.requests + previous.requests) / seconds,
            records: Double(current.records + previous.records) / seconds,
            bytes: Double(current.bytes + previous.bytes) / seconds)
        return entry.load > 0 ? entry : nil
    }

    private mutating func advance(to now: UInt64) {
        let window = now / Self.windowMicros
        guard window > self.window else { return }
        previous = window == self.window + 1 ? current : Counts()
        self.window = window
        current = Counts()
    }
}
