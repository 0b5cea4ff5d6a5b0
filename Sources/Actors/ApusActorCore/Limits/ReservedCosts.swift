import ApusProtocol

/// The total cost of a limit's holders that still wait for another limit.
///
/// A reserved cost does not expire. Otherwise, steps would accumulate at the other limit, and could then
/// start faster than the rate allows.
struct ReservedCosts: Sendable {
    private var rates: [LimitRule.Rate] = []
    /// The total for each of `rates`.
    private(set) var totals: [UInt64] = []

    /// Recomputes the totals if the limit's rates have changed.
    mutating func update(for rates: [LimitRule.Rate], holders: some Sequence<LimitEntry>) {
        guard rates != self.rates else { return }
        (self.rates, totals) = (rates, rates.map { _ in 0 })
        for holder in holders { add(holder) }
    }

    mutating func add(_ holder: LimitEntry) {
        if holder.isReserving { totals = zip(totals, holder.costs(for: rates)).map { $0 &+ $1 } }
    }

    mutating func remove(_ holder: LimitEntry) {
        if holder.isReserving { totals = zip(totals, holder.costs(for: rates)).map { $0 &- $1 } }
    }
}
