import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Runs a search against the index of each partition in turn.
///
/// The index only supplies candidates, and `KindFilter` tests each one. The choice of index ranges therefore
/// affects performance, but never the result.
struct IndexSearch {
    /// The number of entries read in one batch, during which the partition's state store is locked.
    private static let entriesPerRead = 32
    private static let postingsPerReadMax = 4_096

    private var compiled: CompiledSearch
    private let attention: AttentionFilter?
    private(set) var page: PageCollector
    private(set) var counter: GroupCounter?
    private(set) var unindexedCount = 0
    /// The actors of the current partition that were already checked against the filter, to avoid duplicates.
    private var testedActors: Set<ActorID> = []
    /// Returns the storage of an actor of the current partition.
    private var storage: (@Sendable (ActorID) -> any ActorStorage)?

    init(_ compiled: CompiledSearch, attention: AttentionFilter? = nil) {
        self.attention = attention
        self.compiled = compiled
        page = PageCollector(compiled.search)
        counter = compiled.search.groupings.map(GroupCounter.init)
    }

    /// Searches one partition. The in-memory entries in `live` take precedence over the indexed entries.
    /// - Parameter storage: Returns an actor's items, which a count by target needs.
    mutating func search(
        _ index: any PartitionIndex, live: [IndexEntry],
        storage: (@Sendable (ActorID) -> any ActorStorage)? = nil
    ) throws {
        self.storage = storage
        if compiled.search.needsOnlyCounts { return try count(index, live: live) }
        let counts = try index.counts(with: []).counts
        testedActors.removeAll(keepingCapacity: true)
        for entry in live where attention == nil {
            testedActors.insert(entry.id)
            if let filter = compiled.filter(for: entry.address.kind.name) {
                try collectIfMatching(entry, filter)
            }
        }
        for (kind, byStatus) in counts.byStatus.sorted(by: { $0.key < $1.key }) {
            guard let filter = compiled.filter(for: kind) else { continue }
            let total = counts.total(of: kind)
            // Count the actors whose attributes are not indexed yet. Skip this for key-scoped callers,
            // because the count would reveal actors outside their scope.
            if compiled.usesAttributes, !filter.schema.isEmpty, compiled.search.keyPatterns.isEmpty {
                unindexedCount += max(0, total - (counts.bySignature[kind]?[filter.schema.signature] ?? 0))
            }
            if let actors = try attention?.actors(of: kind, in: index) {
                for entry in live where actors.contains(entry.id) {
                    testedActors.insert(entry.id)
                    try collectIfMatching(entry, filter)
                }
                try collectMatches(Array(actors), index, filter)
                continue
            }
            guard byStatus.keys.contains(where: filter.includes) else { continue }
            try search(index, filter, statuses: statuses(byStatus.keys), total: total)
        }
    }

    /// Returns the statuses to search. If any run is active, all active statuses are included, because the
    /// run may change status during the search.
    private func statuses(_ present: some Collection<String>) -> [String] {
        let isChanging = present.contains(where: ActorFilter.going.contains)
        return Set(isChanging ? ActorFilter.going + present : Array(present)).sorted()
    }

    private mutating func count(_ index: any PartitionIndex, live: [IndexEntry]) throws(StoreError) {
        var (counts, stored) = try index.counts(with: live.map(\.id))
        let current = Dictionary(live.map { ($0.id, $0.run.status) }) { first, _ in first }
        for entry in stored {
            counts.add(-1, status: entry.run.status, of: entry.address.kind.name)
            counts.add(1, status: current[entry.id], of: entry.address.kind.name)
        }
        for (kind, byStatus) in counts.byStatus {
            guard let filter = compiled.filter(for: kind) else { continue }
            for (status, count) in byStatus where filter.includes(status: status) {
                counter?.add(count, status: status, of: kind)
            }
        }
    }

    private mutating func search(
        _ index: any PartitionIndex, _ filter: KindFilter, statuses: [String], total: Int
    ) throws {
        if counter == nil, page.window(of: filter.kind).isEmpty { return }
        var selections = filter.selections(statuses: statuses)
        if filter.restrictsKeys, selections.isEmpty { selections = [filter.keyRanges] }
        let ordered = counter == nil ? filter.ranges(orderedBy: page.sort.field, statuses: statuses) : nil
        if let ordered, filter.isNarrowest(page.sort.field, among: selections, statuses: statuses) {
            return try scan(ordered, index, filter)
        }
        // Read all candidates if there are few, and otherwise scan in sort order. Reading m candidates costs
        // m entries, while a scan reads about total / m entries per match, so they break even near √total.
        let few = Int(Double(2 * total).squareRoot()) + 8
        for ranges in selections where selections.count > 1 || ordered.map({ $0 != ranges }) == true {
            let lists = try index.postings(in: ranges, isDescending: false, limit: few + 1)
            guard lists.reduce(0, { $0 + $1.count }) <= few else { continue }
            return try collectMatches(candidates(lists, in: ranges, filter.kind), index, filter)
        }
        if let ordered { return try scan(ordered, index, filter) }
        let lists = try index.postings(
            in: selections.first ?? filter.keyRanges, isDescending: false, limit: .max)
        try collectMatches(lists.joined().map(\.actor), index, filter)
    }

    /// Returns the actors in the posting lists. When sorting by key, omits those that fall outside the page.
    private func candidates(_ lists: [[Posting]], in ranges: [IndexRange], _ kind: String) -> [ActorID] {
        guard counter == nil, page.sort.field == .key else { return lists.joined().map(\.actor) }
        let window = page.window(of: kind)
        return zip(ranges, lists).flatMap { range, postings in
            postings.filter { window.contains(suffix: range.key(in: $0.suffix)) }.map(\.actor)
        }
    }

    /// Scans index ranges in sort order, and stops when all remaining actors sort after the end of the page.
    private mutating func scan(
        _ ranges: [IndexRange], _ index: any PartitionIndex, _ filter: KindFilter
    ) throws {
        let isDescending = page.sort.isDescending
        func precedes(_ a: [UInt8], _ b: [UInt8]) -> Bool {
            isDescending ? b.lexicographicallyPrecedes(a) : a.lexicographicallyPrecedes(b)
        }
        var rest = ranges
        var limit = page.capacity
        while true {
            var window = page.window(of: filter.kind)
            rest = rest.map { $0.clipped(from: window.lower, to: window.upper) }
            let lists = try index.postings(in: rest, isDescending: isDescending, limit: limit)
            // Merge the lists only up to the earliest point at which one was truncated. Postings beyond it
            // may be missing.
            let horizon = lists.filter { $0.count == limit }.compactMap(\.last?.suffix).min(by: precedes)
            var pending = lists.joined().filter { posting in
                horizon.map { !precedes($0, posting.suffix) } ?? true
            }
            .sorted { precedes($0.suffix, $1.suffix) }[...]
            while !pending.isEmpty {
                let batch = pending.prefix(Self.entriesPerRead).prefix { window.contains(suffix: $0.suffix) }
                guard !batch.isEmpty else { return }
                try collectMatches(batch.map(\.actor), index, filter)
                pending = pending.dropFirst(batch.count)
                window = page.window(of: filter.kind)
            }
            guard let horizon else { return }
            rest = rest.map { isDescending ? $0.clipped(to: horizon) : $0.clipped(from: horizon + [0]) }
            limit = min(4 * limit, Self.postingsPerReadMax)
        }
    }

    private mutating func collectMatches(
        _ actors: [ActorID], _ index: any PartitionIndex, _ filter: KindFilter
    ) throws {
        // Sort by ID, so that each page of the table is read only once.
        let new = actors.filter { testedActors.insert($0).inserted }.sorted()
        for start in stride(from: 0, to: new.count, by: Self.entriesPerRead) {
            let batch = Array(new[start...].prefix(Self.entriesPerRead))
            for entry in try index.entries(of: batch, withAttributes: compiled.usesAttributes) {
                try collectIfMatching(entry, filter)
            }
        }
    }

    private mutating func collectIfMatching(_ entry: IndexEntry, _ filter: KindFilter) throws {
        guard filter.matches(entry) else { return }
        if counter == nil {
            page.add(entry)
        } else if compiled.search.groupsByTarget, let storage {
            try counter?.add(entry, undeliveredIn: storage(entry.id))
        } else {
            try counter?.add(entry)
        }
    }
}
