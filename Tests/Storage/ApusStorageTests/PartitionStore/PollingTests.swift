import ApusStorage
import Testing

@Suite struct PollingTests {
    /// Calls `wait` 5,000 times and returns how many of the calls busy-waited. Each check for work advances
    /// the clock by 50 microseconds.
    private func countSpins(_ polling: inout SpinWaiter, arrivesInTime: (Int) -> Bool) -> Int {
        var now = ContinuousClock.now
        return (0..<5_000).count { index in
            let start = now
            polling.wait(
                clock: { now },
                until: {
                    now += .microseconds(50)
                    return arrivesInTime(index)
                })
            #expect(now - start <= .microseconds(100))
            return now > start
        }
    }

    @Test("Polling backs off after misses and resumes after hits")
    func pollingBacksOffAfterMissesAndResumesAfterHits() {
        var polling = SpinWaiter(limit: .microseconds(100))
        #expect(countSpins(&polling) { _ in true } == 5_000)
        #expect(countSpins(&polling) { $0 % 50 != 0 } >= 4_800)
        #expect(countSpins(&polling) { _ in false } < 20)
        #expect(countSpins(&polling) { _ in true } > 3_900)
    }
}
