import ApusBase

/// The claims of one actor, in order of arrival. A few claims are searched directly, and more are indexed.
struct ActorClaims {
    private static let unindexedMax: Int = 4

    /// The claims until `index` replaces this array.
    private var unindexed: [StepClaim] = []
    private var index: ClaimIndex?

    var isEmpty: Bool { index?.isEmpty ?? unindexed.isEmpty }

    func all(_ key: ClaimIndex.Key = .any) -> [StepClaim] { index?.all(key) ?? unindexed.filter(key.matches) }

    func first(_ key: ClaimIndex.Key, where isWanted: (StepClaim) -> Bool = { _ in true }) -> StepClaim? {
        if let index { return index.first(key, where: isWanted) }
        return unindexed.first { key.matches($0) && isWanted($0) }
    }

    mutating func insert(_ claim: StepClaim) {
        if unindexed.count == Self.unindexedMax {
            index = ClaimIndex()
            for earlier in exchange(&unindexed, with: []) { index?.update(earlier) }
        }
        if let index {
            index.update(claim)
        } else {
            unindexed.insert(claim, at: unindexed.prefixCount { $0.sequence < claim.sequence })
        }
    }

    mutating func remove(_ claim: StepClaim) {
        index?.remove(claim)
        unindexed.removeAll { $0 === claim }
    }
}
