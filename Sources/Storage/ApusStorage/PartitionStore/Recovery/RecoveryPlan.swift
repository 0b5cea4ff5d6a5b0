import ApusBase
import ApusReplicationCore

/// Chooses the log of one partition that a recovery follows, and ranks all state stores by how far the
/// records of all journals take them (D224). It reads no files.
struct RecoveryPlan {
    /// A state store to start from.
    struct Candidate {
        /// Nil for an empty partition.
        var copy: PartitionCopy?
        /// The last record that the store certainly contains.
        var start: LogEnd
        /// The unbroken records around `start`.
        var chain: ArraySlice<SalvagedLog.Record>

        var reach: LogEnd { chain.last?.end ?? start }
        var unapplied: ArraySlice<SalvagedLog.Record> { chain.drop { $0.end.position <= start.position } }
    }

    /// The chosen log. It has gaps where no journal has a record.
    private(set) var log: SalvagedLog = SalvagedLog()
    /// The best candidate is first. The list is never empty.
    private(set) var candidates: [Candidate] = []
    /// The end of the chosen log.
    private(set) var head: LogEnd = .empty
    /// Whether no acknowledged record can follow `head`.
    private(set) var isHeadProven: Bool = false
    /// Whether `head` stands for a state store whose position no file reveals.
    private(set) var isHeadUnknown: Bool = false
    /// The last record of each copy, or nil if it is unknown.
    private(set) var ends: [LogEnd?] = []

    private let copies: [PartitionCopy]
    private var records: [RecordLink: SalvagedLog.Record] = [:]
    /// All records and all ends of state stores whose epochs are known.
    private var marks: [LogEnd] = [.empty]

    /// - Parameter isInSync: returns whether a source whose log ends in an epoch had all acknowledged records
    ///   before any damage.
    init(_ copies: [PartitionCopy], isInSync: (RecoverySource, Epoch) -> Bool) {
        self.copies = copies
        for copy in copies where copy.source.kind != .backup {
            for record in copy.log?.records ?? [] { records[record.end.link] = record }
            if let end = copy.store?.end { marks.append(end) }
        }
        marks += records.values.map(\.end)
        ends = copies.map(end(of:))
        let inSync: [Int] = copies.indices.filter { index in
            copies[index].log != nil && isInSync(copies[index].source, (ends[index] ?? .empty).epoch)
        }
        chooseHead(inSync: inSync)
        log = SalvagedLog(records: history())
        rankCandidates(inSync: inSync)
    }

    // MARK: Locating the copies

    /// Returns the end of a state store. A backup gets the epoch of the newest record that is not after it.
    private func storeEnd(of copy: PartitionCopy) -> LogEnd? {
        guard var end = copy.store?.end else { return nil }
        guard copy.source.kind == .backup else { return end }
        if let same = marks.first(where: { $0.link == end.link }) { return same }
        let earlier: [LogEnd] = marks.filter { ($0.time, $0.position) <= (end.time, end.position) }
        end.epoch = earlier.map(\.epoch).max() ?? end.epoch
        return end
    }

    private func end(of copy: PartitionCopy) -> LogEnd? {
        guard copy.store != nil else { return .empty }
        let stored: LogEnd? = storeEnd(of: copy)
        guard let log = copy.log, log.end > .zero else { return stored }
        if let stored, stored.position > log.end { return stored }
        if let last = log.lastRecord { return last }
        return stored?.position == log.end ? stored : locateEnd(of: log)
    }

    /// Identifies the last record of an idle partition, of which the journal has kept only the position.
    private func locateEnd(of log: SalvagedLog) -> LogEnd {
        let backups: [LogEnd] = copies.filter { $0.source.kind == .backup }.compactMap(storeEnd(of:))
        let epoch: Epoch? = log.endEpoch
        let possible: [LogEnd] = backups + marks.filter { epoch == nil || $0.epoch == epoch }
        let matches: [LogEnd] = possible.filter { $0.position == log.end }
        if let match = matches.max(by: LogEnd.isOlder) { return match }
        var end: LogEnd =
            (marks + backups).filter { $0.position <= log.end }.max(by: LogEnd.isOlder) ?? .empty
        end.position = log.end
        end.hash = LogMark.unknownHash
        return end
    }

    /// Returns the earliest possible end of a store whose position is unreadable. The journal deletes only
    /// applied records. Repeating the others is safe, because changes overwrite whole values, and database
    /// changes verify their pages.
    private func earliestEnd(of copy: PartitionCopy) -> LogEnd? {
        guard let log = copy.log, log.lastRecord != nil, let first = log.chains.last?.first else {
            return nil
        }
        return LogEnd(
            epoch: first.end.epoch, position: first.previous.position, hash: first.previousHash,
            time: first.end.time)
    }

    // MARK: Choosing the log

    private mutating func chooseHead(inSync: [Int]) {
        let known: [LogEnd] = ends.compactMap { $0 }
        head = known.max(by: LogEnd.isOlder) ?? .empty
        let certain: [Int] = inSync.filter { copies[$0].log?.isEndCertain == true }
        if let claimed = certain.compactMap({ ends[$0] }).max(by: LogEnd.isOlder) {
            // As in a failover, records that are not known to be committed are applied too.
            let extended: LogEnd = newestRecord(continuing: claimed)
            // Either kind of evidence shows that the cluster continued without the in-sync copy.
            let hasLaterCommit: Bool = copies.compactMap(storeEnd(of:)).contains {
                LogEnd.isOlder(claimed, than: $0)
            }
            let hasLaterLog: Bool = known.contains {
                LogEnd.isOlder(extended, than: $0) && $0.position > extended.position
            }
            isHeadProven = !hasLaterCommit && !hasLaterLog
            if isHeadProven { head = extended }
        } else if inSync.contains(where: { ends[$0] == nil }) {
            head.position = head.position.next
            head.hash = LogMark.unknownHash
            isHeadUnknown = true
            isHeadProven = !certain.isEmpty
        }
    }

    private func newestRecord(continuing start: LogEnd) -> LogEnd {
        var reached: [RecordLink: LogEnd] = [start.link: start]
        let later = records.values.filter { $0.end.position > start.position }
        for record in later.sorted(by: { $0.end.position < $1.end.position })
        where reached[record.previous] != nil {
            reached[record.end.link] = record.end
        }
        return reached.values.max(by: LogEnd.isOlder) ?? start
    }

    /// Follows the hash chain backward from `head`. At a gap, continues with the newest record before it.
    private func history() -> [SalvagedLog.Record] {
        var remaining = records.values.sorted { LogEnd.isOlder($1.end, than: $0.end) }[...]
        var history: [SalvagedLog.Record] = []
        var link: RecordLink = head.link
        while link.position > .zero {
            var next: SalvagedLog.Record? = records[link]
            if next == nil {
                remaining = remaining.drop { $0.end.position >= link.position }
                next = remaining.first
            }
            guard let next, next.end.position > .zero else { break }
            history.append(next)
            link = next.previous
        }
        return history.reversed()
    }

    private mutating func rankCandidates(inSync: [Int]) {
        candidates = [Candidate(copy: nil, start: .empty, chain: log.chain(through: .empty))]
        let preferred: [Int] = copies.indices.sorted { copies[$0].source.kind < copies[$1].source.kind }
        var unreadable: [Candidate] = []
        for index in preferred where copies[index].store != nil {
            let copy: PartitionCopy = copies[index]
            if let start = storeEnd(of: copy) {
                candidates.append(Candidate(copy: copy, start: start, chain: log.chain(through: start)))
            } else if let start = earliestEnd(of: copy) ?? ends[index] {
                unreadable.append(Candidate(copy: copy, start: start, chain: log.chain(through: start)))
            } else if isHeadUnknown, inSync.contains(index) {
                unreadable.append(Candidate(copy: copy, start: head, chain: []))
            }
        }
        let all: [Candidate] = (candidates + unreadable).sorted { LogEnd.isOlder($1.reach, than: $0.reach) }
        candidates = all.filter { $0.reach.link == head.link } + all.filter { $0.reach.link != head.link }
    }

    // MARK: Other histories

    /// Returns the paths of the sources that have changes which are not part of the chosen log.
    func divergentSources() -> Set<String> {
        var hashes: [LogPosition: UInt64] = [:]
        if head.hash != LogMark.unknownHash { hashes[head.position] = head.hash }
        for record in log.chain(through: head) { hashes[record.previous.position] = record.previousHash }
        var epochs: [EpochStart] = []
        for case (let copy, let end?) in zip(copies, ends)
        where end.link == head.link || hashes[end.position] == end.hash {
            epochs += copy.log?.epochs ?? []
        }
        let divergent: [PartitionCopy] = copies.filter { copy in
            changes(in: copy).contains { change in
                if change.position > head.position { return true }
                if let hash = hashes[change.position] { return hash != change.hash }
                // The journals have deleted this part of the log, so only epochs remain. A backup has none.
                guard copy.source.kind != .backup else { return false }
                return epochs.contains { $0.epoch > change.epoch && $0.firstPosition <= change.position }
            }
        }
        return Set(divergent.map(\.source.path))
    }

    /// Returns the turns in a copy's journal, and the end of its state store.
    private func changes(in copy: PartitionCopy) -> [LogEnd] {
        let own: [SalvagedLog.Record] = copy.log?.records ?? []
        let turns: [LogEnd] = own.filter { $0.bytes[1] == JournalRecord.Kind.turn.rawValue }.map(\.end)
        guard let stored = copy.store?.end, stored.position > .zero else { return turns }
        return turns + [stored]
    }
}
