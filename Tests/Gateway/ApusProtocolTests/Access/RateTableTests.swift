import Testing

@testable import ApusProtocol

@Suite("Rate limiting")
struct RateTableTests {
    private let second: UInt64 = 1_000_000_000

    @Test("Each key can burst for one second and is then limited to an even rate")
    func burstIsFollowedByEvenRate() {
        var table = RateTable<String>()
        func count(_ key: String, at time: UInt64) -> Int {
            var taken = 0
            while taken < 1000, table.tryAcquire(key, rate: 10, now: time) { taken += 1 }
            return taken
        }
        #expect(count("a", at: 5 * second) == 10)
        #expect(count("a", at: 5 * second + second / 20) == 0)
        #expect(count("a", at: 5 * second + second / 10) == 1)
        #expect(count("b", at: 5 * second) == 10)
        #expect(count("a", at: 6 * second) == 9)
        #expect(count("a", at: 60 * second) == 10, "who was away has saved nothing up")
    }

    @Test("Memory is bounded")
    func memoryIsBounded() {
        var table = RateTable<Int>(entriesMax: 100)
        for key in 0..<1000 { _ = table.tryAcquire(key, rate: 1, now: UInt64(key)) }
        #expect(table.count <= 100)
        // Keys that have been idle for a second are evicted first.
        var calm = RateTable<Int>(entriesMax: 100)
        for key in 0..<100 { _ = calm.tryAcquire(key, rate: 1, now: UInt64(key) * second) }
        _ = calm.tryAcquire(1000, rate: 1, now: 99 * second)
        let isForgiven = calm.tryAcquire(99, rate: 1, now: 99 * second)
        #expect(!isForgiven)
    }
}
