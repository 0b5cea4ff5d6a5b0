/// An element of an `OpenSet`, such as a pending request that must fail if its epoch ends. It stores its own
/// index in the set.
protocol OpenEntry: AnyObject {
    var openSetIndex: Int? { get set }
}

/// An unordered, intrusive set with constant-time insertion and removal.
struct OpenSet<Entry: OpenEntry> {
    private var entries: [Entry] = []

    mutating func insert(_ entry: Entry) {
        entry.openSetIndex = entries.count
        entries.append(entry)
    }

    mutating func remove(_ entry: Entry) {
        guard let place = entry.openSetIndex else { return }
        entry.openSetIndex = nil
        guard let last = entries.popLast(), last !== entry else { return }
        entries[place] = last
        last.openSetIndex = place
    }

    /// A snapshot of the entries, so that they can be removed during iteration.
    var all: [Entry] { entries }
}
