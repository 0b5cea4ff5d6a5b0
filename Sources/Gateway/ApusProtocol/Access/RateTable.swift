/// A per-key rate limiter that uses the generic cell rate algorithm (GCRA).
///
/// Each key can burst up to one second's allowance, and is then limited to an even rate. The table stores one
/// number per key, and can drop keys that have been idle for a second.
package struct RateTable<Key: Hashable & Sendable>: Sendable {
    private static var nanosPerSecond: UInt64 { 1_000_000_000 }

    /// The maximum number of tracked keys, which bounds memory use. If this many keys are active within one
    /// second, all limits are reset.
    let entriesMax: Int
    /// The theoretical arrival time of each key's next request, in nanoseconds.
    private var nextArrivalTimes: [Key: UInt64] = [:]

    package init(entriesMax: Int = 100_000) { self.entriesMax = entriesMax }

    var count: Int { nextArrivalTimes.count }

    /// Counts a request, or returns `false` if it exceeds the limit.
    /// - Parameters:
    ///   - key: The key to charge.
    ///   - rate: The limit in requests per second, at least 1.
    ///   - now: The current time in nanoseconds since any fixed instant.
    package mutating func tryAcquire(_ key: Key, rate: Int, now: UInt64) -> Bool {
        guard let next = nextArrivalTime(key, rate: rate, now: now) else { return false }
        if nextArrivalTimes.count >= entriesMax, nextArrivalTimes[key] == nil {
            nextArrivalTimes = nextArrivalTimes.filter { $0.value > now }
            if nextArrivalTimes.count >= entriesMax { nextArrivalTimes = [:] }
        }
        nextArrivalTimes[key] = next
        return true
    }

    /// Returns whether `tryAcquire` would succeed, without counting a request.
    package func allows(_ key: Key, rate: Int, now: UInt64) -> Bool {
        nextArrivalTime(key, rate: rate, now: now) != nil
    }

    private func nextArrivalTime(_ key: Key, rate: Int, now: UInt64) -> UInt64? {
        let next = max(nextArrivalTimes[key] ?? 0, now) + Self.nanosPerSecond / UInt64(max(1, rate))
        return next <= now + Self.nanosPerSecond ? next : nil
    }
}
