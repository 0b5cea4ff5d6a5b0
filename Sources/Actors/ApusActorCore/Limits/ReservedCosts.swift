import ApusProtocol

/// The rate capacity reserved by steps that hold a slot of this limit but are still waiting for another
/// limit.
///
/// Reservations do not expire. If they did, steps could pile up at the other limit and then start faster than
/// this limit's rate allows.
struct ReservedCosts: Sendable {
    private var rates: [LimitRule.Rate] = []
    /// The total reserved cost for each element of `rates`.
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
