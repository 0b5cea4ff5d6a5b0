import ApusBase
import Testing

@testable import ApusRuntime

@Suite("Times of access notices") struct AccessNoticeTimesTests {
    @Test("A232: a quiet period never includes a notice or an earlier epoch, even if the table is full")
    func quietPeriodExcludesNotices() throws {
        let actors = try (0..<3_000).map { try #require(ActorAddress(path: "list/\($0)")) }
        var times = AccessNoticeTimes(knownSince: 100)
        #expect(times.quietMicros(of: actors[0], at: 150) == 50)
        #expect(times.quietMicros(of: actors[0], at: 99) == 0)
        times.recordNotice(of: actors[0], at: 140)
        #expect(times.quietMicros(of: actors[0], at: 150) == 10)
        #expect(times.quietMicros(of: actors[1], at: 150) == 50)
        for (index, actor) in actors.enumerated() { times.recordNotice(of: actor, at: UInt64(1_000 + index)) }
        for (index, actor) in actors.enumerated() {
            #expect(times.quietMicros(of: actor, at: 5_000) <= 4_000 - index)
        }
    }
}
