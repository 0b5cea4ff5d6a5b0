import ApusBase
import Testing

@Suite("Sorted sets")
struct SortedSetTests {
    @Test("Random insertions and removals give the same results as a plain set", arguments: [3, 40, 2_000])
    func agreesWithAPlainSet(range: Int) {
        var random = SplitMix64(seed: UInt64(range))
        var set = SortedSet<Int>()
        var model: Set<Int> = []
        for step in 0..<10_000 {
            let value = Int.random(in: 0..<range, using: &random)
            if Int.random(in: 0..<8_000, using: &random) > step {
                set.insert(value)
                model.insert(value)
            } else {
                let removed = step.isMultiple(of: 3) ? set.first ?? value : value
                set.remove(removed)
                model.remove(removed)
            }
            guard step.isMultiple(of: 97) else { continue }
            let sorted = model.sorted()
            #expect(Array(set) == sorted)
            #expect(set.first(after: value) == sorted.first { $0 > value })
            #expect(set.last { $0 < value } == sorted.last { $0 < value })
        }
    }
}
