import ApusProtocol

/// The number of a limit's holders and waiters that declare each kind of bound. A bound that no current step
/// declares is not enforced.
struct DeclarationCounts: Hashable, Sendable {
    var concurrency: Int = 0
    var rate: Int = 0

    mutating func add(_ entry: LimitEntry) { adjust(for: entry, by: 1) }

    mutating func remove(_ entry: LimitEntry) { adjust(for: entry, by: -1) }

    private mutating func adjust(for entry: LimitEntry, by change: Int) {
        guard let demand = entry.demand else {
            // An entry from before format version 4 does not record its bounds, so it counts for both.
            concurrency += change
            rate += change
            return
        }
        if demand.rule.concurrency != nil { concurrency += change }
        if !demand.costs.isEmpty { rate += change }
    }
}
