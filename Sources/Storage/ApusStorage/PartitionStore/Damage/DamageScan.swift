/// Verifies all state stores slowly, to find damage in data that no request reads (D103). The applier
/// advances it in each round.
struct DamageScan {
    /// One MiB, or 84 GiB a day with rounds of one second.
    static let pagesPerRound: Int = 256
    /// The cost of opening a state store, in pages.
    private static let pagesPerVisit: Int = 64
    /// The pause before each pass over all state stores.
    static let pauseRounds: Int = 15

    private(set) var storeIndex: Int
    private(set) var nextPage: Int
    private var roundsToWait: Int = Self.pauseRounds

    init(resuming position: ScanPosition = ScanPosition()) {
        storeIndex = position.scannedPartition
        nextPage = position.nextPage
    }

    mutating func advance(_ stores: StateStoreSet) throws(StoreError) {
        guard roundsToWait == 0 else {
            roundsToWait -= 1
            return
        }
        var budget: Int = Self.pagesPerRound
        while budget > 0, storeIndex < stores.count {
            let pages: Range<Int> = nextPage..<nextPage + budget
            let store: StateStore = stores[storeIndex]
            let pageCount: Int = try unlessDamaged { () throws(StoreError) in try store.scan(pages) } ?? 0
            guard pageCount <= pages.upperBound else {
                nextPage = pages.upperBound
                return
            }
            if pageCount > 0 { budget -= max(Self.pagesPerVisit, pageCount - nextPage) }
            storeIndex += 1
            nextPage = 0
        }
        if storeIndex == stores.count { self = DamageScan() }
    }
}
