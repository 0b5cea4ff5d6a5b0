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

    /// Returns the total cost of the grants in the last period.
    func usage(at now: UInt64, under rate: LimitRule.Rate) -> UInt64 {
        let current = buckets.lazy.filter { $0.lastGrantTime + rate.periodMicros > now }
        return current.reduce(0) { $0 + $1.cost }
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
    /// expire. Returns nil if the rate is zero or `reserved` leaves too little capacity. The time may be in
    /// the past.
    ///
    /// A cost that exceeds the rate is granted once the window is empty, so that it cannot block the queue
    /// permanently.
    func earliestGrantTime(for cost: UInt64, reserved: UInt64, under rate: LimitRule.Rate) -> UInt64? {
        let reservedMax = rate.count - min(cost, rate.count)
        guard rate.count > 0, reserved <= reservedMax else { return nil }
        var usage = buckets.reduce(reserved) { $0 + $1.cost }
        // If the cost already fits, any time will do.
        var time: UInt64 = 0
        // Wait for the oldest buckets to expire, until the cost fits.
        for bucket in buckets {
            if usage + cost <= rate.count { break }
            usage -= bucket.cost
            time = max(time, bucket.lastGrantTime + rate.periodMicros)
        }
        return time
    }

    /// Records the cost of a grant.
    mutating func add(_ cost: UInt64, at now: UInt64, under rate: LimitRule.Rate) {
        guard cost > 0 else { return }
        // If the cost exceeds the allowance of one period, keep it in the window proportionally longer to
        // preserve the average rate.
        let periodsUsed = Double(cost) / Double(max(1, rate.count))
        let extraPeriods = min(max(0, periodsUsed - 1), Self.extraPeriodsMax)
        let effectiveTime = now + UInt64(extraPeriods * Double(rate.periodMicros))
        let previous = buckets.last
        buckets.append(Bucket(firstGrantTime: now, lastGrantTime: effectiveTime, cost: cost))

        let bucketMicros = rate.periodMicros / Self.resolution
        if let previous, effectiveTime <= previous.firstGrantTime + bucketMicros {
            mergeIntoPredecessor(at: buckets.count - 1)
        } else if buckets.count > Self.bucketsMax {
            mergeClosestBuckets(at: now, under: rate)
        }
        assert(buckets.count <= Self.bucketsMax, "a window stays small enough for its decoder")
    }

    /// Merges the two adjacent buckets that are closest in time relative to their age, which delays future
    /// grants the least.
    private mutating func mergeClosestBuckets(at now: UInt64, under rate: LimitRule.Rate) {
        func loss(_ index: Int) -> Double {
            let last = buckets[index].lastGrantTime
            let mergedSpan = Double(last) - Double(buckets[index - 1].firstGrantTime)
            let age = now - min(now, last)
            return mergedSpan / Double(max(age, rate.periodMicros))
        }
        // The range excludes the newest bucket, which `add` has just appended at index `bucketsMax`.
        guard let closest = (1..<Self.bucketsMax).min(by: { loss($0) < loss($1) }) else { return }
        mergeIntoPredecessor(at: closest)
    }

    private mutating func mergeIntoPredecessor(at index: Int) {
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
