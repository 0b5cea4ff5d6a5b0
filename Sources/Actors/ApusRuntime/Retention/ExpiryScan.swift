import Apus
import ApusBase
import ApusStorage

/// Finds the actors of a partition that may expire by a given time, one page at a time and on any thread.
///
/// It reads only the beginning of each `SweepList`. If a kind has no complete lists, it reads all its actors.
/// Each item has a lower bound of its actor's expiry time. The items include every actor that expires by the
/// horizon, and a lower bound for all other actors.
struct ExpiryScan: ScanCursor {
    private enum Source: Sendable {
        case list(SweepList, period: Duration, after: SweepEntry?)
        case allActors(after: ActorAddress?)
    }

    static let actorsPerPage: Int = 64
    /// Bounds the time for which the scan holds the lock of an uncached state store.
    private static let headersPerRead: Int = 16

    /// The time up to which all expiries are needed, in microseconds since 1970.
    private(set) var horizon: UInt64
    /// A stack of the remaining work.
    private var sources: [(rule: ExpiryRule, source: Source)]
    /// Actors that are already known to be due. They begin the next page.
    var dueActors: [ActorID] = []

    init(_ rules: [ExpiryRule], until horizon: UInt64) {
        self.horizon = horizon
        sources = rules.reversed().flatMap { rule -> [(rule: ExpiryRule, source: Source)] in
            if rule.hasUnlistedActors { return [(rule, .allActors(after: nil))] }
            return rule.lists.map { (rule, .list($0.list, period: $0.period, after: nil)) }
        }
    }

    var isFinished: Bool { sources.isEmpty && dueActors.isEmpty }

    /// Leaves the expiries after a time to a later scan.
    mutating func limitHorizon(to time: UInt64) { horizon = min(horizon, time) }

    mutating func readPage(into page: inout [SweepEntry]) throws {
        page = exchange(&dueActors, with: []).map { SweepEntry(time: 0, actor: $0) }
        var readCount: Int = page.count
        while readCount < Self.actorsPerPage, let (rule, source) = sources.popLast() {
            switch source {
            case .list(let list, let period, let last):
                readCount += try read(list, period: period, after: last, of: rule, into: &page)
            case .allActors(let last):
                readCount += try readActors(after: last, of: rule, into: &page)
            }
        }
    }

    /// Returns the number of examined entries.
    private mutating func read(
        _ list: SweepList, period: Duration, after last: SweepEntry?, of rule: ExpiryRule,
        into page: inout [SweepEntry]
    ) throws(StoreError) -> Int {
        let entries: [SweepEntry]? = try rule.store.entries(
            of: list, in: rule.partition, after: last, limit: Self.actorsPerPage)
        guard let entries else {
            sources.removeAll { $0.rule.kind.name == rule.kind.name }
            sources.append((rule, .allActors(after: nil)))
            return 0
        }
        for (offset, entry) in entries.enumerated() {
            let expiry: Timestamp = Timestamp(rawValue: max(entry.time, rule.trackingStart)) + period
            page.append(SweepEntry(time: expiry.rawValue, actor: entry.actor))
            if expiry.rawValue > horizon { return offset + 1 }
        }
        if entries.count == Self.actorsPerPage {
            sources.append((rule, .list(list, period: period, after: entries.last)))
        }
        return entries.count
    }

    /// Returns the number of examined actors.
    private mutating func readActors(
        after last: ActorAddress?, of rule: ExpiryRule, into page: inout [SweepEntry]
    ) throws(StoreError) -> Int {
        let actors: [StoredActor] = try rule.store.actorHeaders(
            in: rule.partition, kind: rule.kind.name, limit: Self.headersPerRead, after: last)
        if actors.count == Self.headersPerRead {
            sources.append((rule, .allActors(after: actors.last?.address)))
        }
        for actor in actors {
            do {
                guard let time = try rule.earliestExpiry(of: actor, exactUntil: horizon) else { continue }
                page.append(SweepEntry(time: time, actor: actor.id))
            } catch {
                // The visit repeats the read, and reports the error.
                page.append(SweepEntry(time: 0, actor: actor.id))
            }
        }
        return actors.count
    }
}
