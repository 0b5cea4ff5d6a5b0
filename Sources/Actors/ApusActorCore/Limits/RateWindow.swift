import ApusBase
import ApusProtocol

/// A sliding window that tracks the cost of a rate limit's recent grants.
///
/// To bound its size, grants within 1/64 of the period share a bucket, which expires with its last grant.
/// This approximation can delay a grant, but never lets the rate be exceeded.
struct RateWindow: Hashable, Sendable {
    private struct Bucket: Hashable {
        var firstGrantTime: UInt64
        var lastGrantTime: UInt64
        var cost: UInt64
    }

    private static let resolution: UInt64 = 64
    /// The maximum number of buckets. It exceeds `resolution` because changing the period can add buckets.
    private static let bucketsMax = 128
    /// A grant that costs more than one period's allowance blocks later grants for extra periods. This is the
    /// maximum number of those periods.
    private static let extraPeriodsMax = 1_000.0

    private var buckets: [Bucket] = []

    init() {}

    var isEmpty: Bool { buckets.isEmpty }

    func usage(at now: UInt64, under rate: LimitRule.Rate) -> UInt64 {
        buckets.reduce(0) { $1.lastGrantTime + rate.periodMicros > now ? $0 + $1.cost : $0 }
    }

    /// Returns the time at which the last bucket expires if buckets are kept for `micros`, or 0 if the window
    /// is empty.
    func expiryTime(after micros: UInt64) -> UInt64 { buckets.map { $0.lastGrantTime + micros }.max() ?? 0 }

    mutating func expire(at now: UInt64, after micros: UInt64) {
        buckets.removeAll { $0.lastGrantTime + micros <= now }
    }

    /// Clears rate-limit debt: the extra wait after a grant that cost more than one period's allowance. Such
    /// a grant then expires after one period, like any other.
    mutating func cancelDebt(at now: UInt64) {
        for index in buckets.indices where buckets[index].lastGrantTime > now {
            // Also clamp `firstGrantTime`, because earlier releases could store a future time there.
            buckets[index].firstGrantTime = min(buckets[index].firstGrantTime, now)
            buckets[index].lastGrantTime = buckets[index].firstGrantTime
        }
    }

    /// Returns the earliest time at which `cost` can be granted. `reserved` is additional usage that does not
    /// expire. Returns nil if the rate is zero or `reserved` leaves too little capacity.
    ///
    /// A cost that exceeds the rate is granted once the window is empty, so that it cannot block the queue
    /// permanently.
    func earliestGrantTime(for cost: UInt64, reserved: UInt64, under rate: LimitRule.Rate) -> UInt64? {
        guard rate.count > 0, reserved <= rate.count - min(cost, rate.count) else { return nil }
        var left = buckets.reduce(reserved) { $0 + $1.cost }
        var time = 0 as UInt64
        for bucket in buckets where left + cost > rate.count {
            left -= bucket.cost
            time = max(time, bucket.lastGrantTime + rate.periodMicros)
        }
        return time
    }

    mutating func add(_ cost: UInt64, at now: UInt64, under rate: LimitRule.Rate) {
        guard cost > 0 else { return }
        // If the cost exceeds the allowance of one period, keep it in the window proportionally longer to
        // preserve the average rate.
        let owed = min(max(0, Double(cost) / Double(max(1, rate.count)) - 1), Self.extraPeriodsMax)
        let time = now + UInt64(owed * Double(rate.periodMicros))
        let isClose =
            buckets.last.map { time <= $0.firstGrantTime + rate.periodMicros / Self.resolution } == true
        buckets.append(Bucket(firstGrantTime: now, lastGrantTime: time, cost: cost))
        if isClose { return merge(buckets.count - 1) }
        guard buckets.count > Self.bucketsMax else { return }
        // There are too many buckets. Merge the two adjacent buckets that are closest in time relative to
        // their age, which delays future grants the least.
        func loss(_ index: Int) -> Double {
            let last = buckets[index].lastGrantTime
            return (Double(last) - Double(buckets[index - 1].firstGrantTime))
                / Double(max(now - min(now, last), rate.periodMicros))
        }
        merge((1..<Self.bucketsMax).min { loss($0) < loss($1) } ?? 1)
    }

    /// Merges a bucket into its predecessor.
    private mutating func merge(_ index: Int) {
        let bucket = buckets.remove(at: index)
        buckets[index - 1].lastGrantTime = max(buckets[index - 1].lastGrantTime, bucket.lastGrantTime)
        buckets[index - 1].cost = min(buckets[index - 1].cost + bucket.cost, LimitRule.countMax)
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(buckets.count)
        for bucket in buckets {
            writer.varint(bucket.firstGrantTime)
            writer.varint(bucket.lastGrantTime - bucket.firstGrantTime)
            writer.varint(bucket.cost)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        for _ in 0..<(try reader.count("rate buckets", limit: Self.bucketsMax)) {
            let first = try reader.varint().validatedCounter("a time")
            let last = first + (try reader.varint().validatedCounter("a time"))
            buckets.append(
                Bucket(firstGrantTime: first, lastGrantTime: last, cost: try LimitRule.readCount(&reader)))
        }
    }
}
