import ApusBase

/// A bounded sample of latencies in microseconds, for computing percentiles. It uses algorithm R from Vitter,
/// "Random sampling with a reservoir" (1985).
package struct Latencies: Sendable {
    static let samplesMax = 200_000

    private var samples: [UInt32] = []
    private var count = 0
    private var maximum: UInt32 = 0
    private var random = SplitMix64(seed: 0)

    package mutating func add(_ time: Duration) { add(micros: UInt32(clamping: time.wholeMicroseconds)) }

    package mutating func add(micros: UInt32) {
        count += 1
        maximum = max(maximum, micros)
        if samples.count < Self.samplesMax { return samples.append(micros) }
        let place = Int.random(in: 0..<count, using: &random)
        if place < samples.count { samples[place] = micros }
    }

    /// Returns the given percentiles. The 100th is exact, and the others are estimated from the sample.
    package func percentiles(_ percents: [Int]) -> [Int] {
        guard !samples.isEmpty else { return percents.map { _ in 0 } }
        let sorted = samples.sorted()
        return percents.map { percent in
            let rank = (sorted.count * percent + 99) / 100
            return Int(percent >= 100 ? maximum : sorted[max(1, rank) - 1])
        }
    }
}
