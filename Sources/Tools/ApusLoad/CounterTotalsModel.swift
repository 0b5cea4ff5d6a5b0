/// Verifies the final values of counters and the linearizability of their responses.
///
/// An increment by `d` that returns `t` covers the range from `t - d` to `t`. The ranges of acknowledged
/// increments must not overlap, and increments with an unknown outcome must account for all gaps below the
/// final total. Adjacent ranges are merged, so memory use does not grow with the number of increments.
package struct CounterTotalsModel: Sendable {
    private struct Counter: Sendable {
        /// The ranges of acknowledged increments, sorted and merged.
        var ranges: [Range<Int>] = []
        /// The amounts of the increments with an unknown outcome.
        var indeterminateAmounts: [Int] = []
    }

    private var counters: [Counter] = []
    /// The sum of all amounts that were acknowledged.
    package private(set) var acknowledgedTotal = 0
    /// The sum of the final values of all checked counters.
    package private(set) var actualTotal = 0
    package private(set) var countersVerified = 0

    /// Some of the counters that have an acknowledged increment, and therefore exist.
    var sampleOfWritten: [Int] { counters.indices.prefix(1_000).filter { lowerBound(of: $0) > 0 } }

    /// Returns the highest acknowledged total, which is a lower bound for all later requests.
    package func lowerBound(of counter: Int) -> Int {
        counter < counters.count ? counters[counter].ranges.last?.upperBound ?? 0 : 0
    }

    /// Records an acknowledged increment. `lowerBound` is the value of `lowerBound(of:)` when the request was
    /// sent. `actor` is the name to use in violation messages.
    package mutating func acknowledge(
        _ counter: Int, _ actor: String, by amount: Int, total: Int, lowerBound: Int,
        _ verdict: inout LoadFindings
    ) {
        grow(to: counter)
        acknowledgedTotal += amount
        let before = total - amount
        let range = before..<total
        let overlaps = before < 0 || counters[counter].ranges.contains { $0.overlaps(range) }
        if overlaps {
            verdict.recordLost("\(actor): +\(amount) returned \(total), which overlaps an earlier response")
        }
        if before < lowerBound {
            verdict.recordNonlinearizable(
                "\(actor): +\(amount) expected more than the earlier response \(lowerBound), found \(total)")
        }
        counters[counter].ranges.insert(joining: max(0, before)..<max(0, total))
    }

    /// Records an increment with an unknown outcome. It was applied either once or not at all.
    package mutating func recordUnknown(_ counter: Int, by amount: Int) {
        grow(to: counter)
        counters[counter].indeterminateAmounts.append(amount)
    }

    private mutating func grow(to counter: Int) {
        while counters.count <= counter { counters.append(Counter()) }
    }

    /// Checks a counter's final value, which is `nil` if the actor does not exist.
    package mutating func judge(
        _ counter: Int, _ actor: String, final: Int?, _ verdict: inout LoadFindings
    ) {
        let model = counter < counters.count ? counters[counter] : Counter()
        let end = final ?? 0
        actualTotal += end
        countersVerified += 1
        let top = model.ranges.last?.upperBound ?? 0
        guard end >= top else {
            return verdict.recordLost(
                "\(actor): expected \(top) or more, found \(final.map(String.init) ?? "nothing")")
        }
        // Any excess over the acknowledged total must be the sum of a subset of the unknown increments.
        let certain = model.ranges.reduce(0) { $0 + $1.count }
        guard !Self.subsetSums(of: model.indeterminateAmounts).contains(end - certain) else { return }
        let expected =
            model.indeterminateAmounts.isEmpty
            ? "\(certain)" : "\(certain) and some of \(model.indeterminateAmounts.count) unknown changes"
        verdict.recordDuplicate("\(actor): expected \(expected), found \(end)")
    }

    /// Returns all subset sums. The amounts are small, so there are few distinct sums.
    private static func subsetSums(of amounts: [Int]) -> Set<Int> {
        amounts.reduce(into: [0]) { sums, amount in sums.formUnion(sums.map { $0 + amount }) }
    }
}

extension [Range<Int>] {
    /// Inserts a range and merges it with adjacent or overlapping ranges.
    fileprivate mutating func insert(joining range: Range<Int>) {
        guard !range.isEmpty else { return }
        let first = firstIndex { $0.upperBound >= range.lowerBound } ?? count
        let last = self[first...].firstIndex { $0.lowerBound > range.upperBound } ?? count
        let merged: ArraySlice<Range<Int>> = self[first..<last]
        let lowerBound: Int = Swift.min(range.lowerBound, merged.first?.lowerBound ?? .max)
        let upperBound: Int = Swift.max(range.upperBound, merged.last?.upperBound ?? .min)
        replaceSubrange(first..<last, with: [lowerBound..<upperBound])
    }
}
