/// An element of an `OpenSet`, such as a pending request that must fail if its epoch ends. It stores its own
/// index in the set.
protocol OpenEntry: AnyObject {
    var openSetIndex: Int? { get set }
}

/// An unordered, intrusive set with constant-time insertion and removal.
struct OpenSet<Entry: OpenEntry> {
    /// An entry that is stored inline, with the index -1. An actor rarely has more than one open call.
    private var inline: Entry?
    private var entries: [Entry] = []

    mutating func insert(_ entry: Entry) {
        entry.openSetIndex = inline == nil ? -1 : entries.count
        if inline == nil { inline = entry } else { entries.append(entry) }
    }

    mutating func remove(_ entry: Entry) {
        guard let place = entry.openSetIndex else { return }
        entry.openSetIndex = nil
        guard place >= 0 else {
            inline = nil
            return
        }
        guard let last = entries.popLast(), last !== entry else { return }
        entries[place] = last
        last.openSetIndex = place
    }

    /// A snapshot of the entries, so that they can be removed during iteration.
    var all: [Entry] { inline.map { [$0] + entries } ?? entries }
}
