import ApusBase
import Testing

@testable import ApusRuntime

@Suite("Deadlines by key")
struct TimerCoreTests {
    @Test("W30: timers fire by deadline and then in scheduling order, and rescheduling replaces one")
    func timersFireInOrder() {
        var timers = TimerCore<String>()
        #expect(timers.nextDeadline() == nil && timers.popAll(.max) == [])
        timers.schedule("late", at: 30)
        timers.schedule("a", at: 10)
        timers.schedule("b", at: 10)
        timers.schedule("moved", at: 5)
        timers.schedule("moved", at: 20)
        timers.schedule("gone", at: 1)
        timers.cancel("gone")
        timers.cancel("never")
        #expect(timers.count == 4 && timers.nextDeadline() == 10)
        #expect(timers.popAll(9) == [])
        #expect(timers.popAll(10, limit: 1) == ["a"])
        #expect(timers.popAll(29) == ["b", "moved"])
        #expect(timers.popAll(.max) == ["late"])
        #expect(timers.count == 0 && timers.nextDeadline() == nil)
        timers.schedule("end", at: .max)
        #expect(timers.popAll(.max - 1) == [] && timers.popAll(.max) == ["end"])
    }

    @Test("W30: the timers match a sorted list under random operations")
    func matchesReferenceModel() {
        var random = SplitMix64(seed: 3)
        for _ in 0..<50 {
            var timers = TimerCore<Int>()
            var model: [(key: Int, due: UInt64)] = []
            for _ in 0..<600 {
                let key = Int.random(in: 0..<40, using: &random)
                switch Int.random(in: 0..<10, using: &random) {
                case 0..<6:
                    let due = UInt64.random(in: 0..<100, using: &random)
                    timers.schedule(key, at: due)
                    model.removeAll { $0.key == key }
                    model.append((key, due))
                case 6..<8:
                    timers.cancel(key)
                    model.removeAll { $0.key == key }
                default:
                    let now = UInt64.random(in: 0..<100, using: &random)
                    let limit = Int.random(in: 0..<6, using: &random)
                    // The sort is stable, so timers with equal deadlines stay in scheduling order.
                    let due = Array(
                        model.filter { $0.due <= now }.sorted { $0.due < $1.due }.prefix(limit).map(\.key))
                    #expect(timers.popAll(now, limit: limit) == due)
                    model.removeAll { due.contains($0.key) }
                }
                #expect(timers.count == model.count)
                #expect(timers.nextDeadline() == model.map(\.due).min())
            }
        }
    }
}

extension TimerCore {
    fileprivate mutating func popAll(_ now: UInt64, limit: Int = .max) -> [Key] {
        var keys: [Key] = []
        while keys.count < limit, let key = popDue(now) { keys.append(key) }
        return keys
    }
}
