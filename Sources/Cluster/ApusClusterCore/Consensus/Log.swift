/// The in-memory Raft log. It contains all entries after the snapshot, and may also retain the most recent
/// entries that the snapshot covers.
struct Log: Sendable {
    /// The position just before the first retained entry.
    private(set) var base: Raft.Position
    private var entries: [Raft.Entry]
    /// The membership configurations in log order, each with the index at which it took effect. The first
    /// element always exists and comes from the snapshot.
    private var configurations: [(index: Raft.Index, configuration: Raft.Configuration)]

    /// Creates a log from stored state. `entries` must be consecutive. They may overlap the snapshot, but
    /// must not leave a gap after it.
    init(snapshot: Raft.Snapshot, entries: [Raft.Entry]) {
        if let first = entries.first, first.index <= snapshot.position.index {
            // The first entry becomes the base, because the term of its predecessor is unknown.
            base = first.position
            self.entries = Array(entries.dropFirst())
        } else {
            base = snapshot.position
            self.entries = entries
        }
        configurations = [(snapshot.position.index, snapshot.configuration)]
        for entry in entries where entry.index > snapshot.position.index { trackConfiguration(entry) }
    }

    var last: Raft.Position { entries.last?.position ?? base }

    /// Returns the term of an entry, or nil if the entry is compacted or does not exist yet.
    func term(at index: Raft.Index) -> Raft.Term? {
        if index == base.index { return base.term }
        guard index > base.index, index <= last.index else { return nil }
        return entries[Int(index - base.index) - 1].term
    }

    /// The latest membership configuration in the log, even if it is not yet committed.
    var configuration: Raft.Configuration { configurations[configurations.count - 1].configuration }
    var configurationIndex: Raft.Index { configurations[configurations.count - 1].index }

    /// Returns the configuration at `index`, which must not precede the snapshot.
    func configuration(at index: Raft.Index) -> Raft.Configuration {
        (configurations.last { $0.index <= index } ?? configurations[0]).configuration
    }

    /// Returns the entries in `range`, which must all be retained.
    func entries(_ range: ClosedRange<Raft.Index>) -> ArraySlice<Raft.Entry> {
        entries[Int(range.lowerBound - base.index) - 1..<Int(range.upperBound - base.index)]
    }

    /// Returns up to `bytesMax` of entries starting at `index`. The first entry is included even if it is
    /// larger.
    func entries(from index: Raft.Index, bytesMax: Int) -> [Raft.Entry] {
        guard index <= last.index else { return [] }
        let rest = entries(index...last.index)
        var bytes = 0
        let fitting = rest.prefix { entry in
            bytes += entry.costBytes
            return bytes <= bytesMax
        }
        return fitting.isEmpty ? Array(rest.prefix(1)) : Array(fitting)
    }

    /// Returns the last position at which this log could match another replica's log, given that the other
    /// log contains `position`.
    ///
    /// Terms never decrease along a log, so local entries with a greater term than `position` cannot match.
    func lastPossibleMatch(with position: Raft.Position, notBelow lowerBound: Raft.Index) -> Raft.Position {
        var index = min(position.index, last.index)
        while index > max(lowerBound, base.index), let term = term(at: index), term > position.term {
            index -= 1
        }
        return Raft.Position(term: term(at: index) ?? 0, index: index)
    }

    mutating func append(_ entry: Raft.Entry) {
        assert(entry.index == last.index + 1, "indices are consecutive")
        entries.append(entry)
        trackConfiguration(entry)
    }

    /// Removes the entries starting at `index`, which must be after the snapshot.
    mutating func truncate(from index: Raft.Index) {
        assert(index > base.index && index <= last.index, "only retained entries are truncated")
        entries.removeLast(Int(last.index - index) + 1)
        while configurations.count > 1, configurationIndex >= index { configurations.removeLast() }
    }

    /// Discards the entries that the snapshot covers, except for the last `count`.
    mutating func compact(to snapshot: Raft.Snapshot, retaining count: Int) {
        let kept = snapshot.position.index - min(snapshot.position.index, Raft.Index(count))
        if kept > base.index, let term = term(at: kept) {
            entries.removeFirst(Int(kept - base.index))
            base = Raft.Position(term: term, index: kept)
        }
        configurations.removeAll { $0.index <= snapshot.position.index }
        configurations.insert((snapshot.position.index, snapshot.configuration), at: 0)
    }

    /// Checks the order of the entries, and that the latest configuration is the one in the log.
    func assertInvariants() {
        var previous = base
        for entry in entries {
            assert(entry.index == previous.index + 1, "indices are consecutive")
            assert(entry.term >= previous.term, "terms never decrease along the log")
            if case .configuration = entry.payload {
                assert(entry.index <= configurationIndex, "a configuration takes effect when it is appended")
            }
            previous = entry.position
        }
        assert(configurationIndex <= last.index, "a truncated configuration has no effect")
    }

    private mutating func trackConfiguration(_ entry: Raft.Entry) {
        if case .configuration(let configuration) = entry.payload {
            configurations.append((entry.index, configuration))
        }
    }
}
