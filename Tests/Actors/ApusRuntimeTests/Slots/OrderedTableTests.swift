import ApusBase
import Testing

@testable import ApusRuntime

@Suite("Ordered table") struct OrderedTableTests {
    private final class Counter { var uses = 0 }

    /// A key that counts its hash and equality calls, so that tests can measure the cost of table operations.
    private struct Key: Hashable {
        let number: Int
        let counter: Counter

        static func == (a: Key, b: Key) -> Bool {
            a.counter.uses += 1
            return a.number == b.number
        }

        func hash(into hasher: inout Hasher) {
            counter.uses += 1
            hasher.combine(number)
        }
    }

    @Test("The table agrees with an array under random changes")
    func matchesReferenceModel() {
        var random = SplitMix64(seed: 3)
        var table = OrderedTable<Int, Int>()
        var model: [(key: Int, value: Int)] = []
        for value in 0..<2_000 {
            let key = Int.random(in: 0..<20, using: &random)
            let earlier = model.firstIndex { $0.key == key }.map { model.remove(at: $0).value }
            if Bool.random(using: &random) {
                table.append(value, forKey: key)
                model.append((key, value))
            } else {
                #expect(table.removeValue(forKey: key) == earlier)
            }
            table.updateEach { $0 += 1 }
            model = model.map { ($0.key, $0.value + 1) }
            #expect(table.values == model.map(\.value))
            #expect(table.count == model.count)
        }
    }

    @Test("A removal uses a constant number of keys at any size", arguments: [500, 5_000])
    func removalCostIsConstant(size: Int) {
        let counter = Counter()
        var table = OrderedTable<Key, Int>()
        for number in 0..<size { table.append(number, forKey: Key(number: number, counter: counter)) }
        counter.uses = 0
        for number in 0..<size { table.removeValue(forKey: Key(number: number * 7 % size, counter: counter)) }
        #expect(table.isEmpty)
        #expect(counter.uses <= 20 * size)
    }
}
