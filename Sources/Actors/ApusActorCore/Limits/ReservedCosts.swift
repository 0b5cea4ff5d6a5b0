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

    /// Returns the reserved cost of one rate, or 0 if `update` has not seen that rate yet.
    func total(at index: Int) -> UInt64 { totals.indices.contains(index) ? totals[index] : 0 }

    /// Recomputes the totals if the limit's rates have changed.
    mutating func update(for rates: [LimitRule.Rate], holders: some Sequence<LimitEntry>) {
        guard rates != self.rates else { return }
        self.rates = rates
        totals = Array(repeating: 0, count: rates.count)
        for holder in holders {
            add(holder)
        }
    }

    mutating func add(_ holder: LimitEntry) {
        guard holder.isReserving else { return }
        totals = zip(totals, holder.costs(for: rates)).map { $0 &+ $1 }
    }

    mutating func remove(_ holder: LimitEntry) {
        guard holder.isReserving else { return }
        totals = zip(totals, holder.costs(for: rates)).map { $0 &- $1 }
    }
}
