/// An element of an `OpenSet`, such as a pending request that must fail if its epoch ends. It stores its own
/// index in the set.
protocol OpenEntry: AnyObject {
    var openSetIndex: Int? { get set }
}

/// An unordered, intrusive set with constant-time insertion and removal.
struct OpenSet<Entry: OpenEntry> {
    /// The entry at index 0. It is stored inline, because an actor rarely has more than one open call.
    private var first: Entry?
    private var others: [Entry] = []
    private(set) var count: Int = 0

    subscript(index: Int) -> Entry? { index == 0 ? first : others[index - 1] }

    func entry(where matches: (Entry) -> Bool) -> Entry? {
        if let first, matches(first) { first } else { others.first(where: matches) }
    }

    mutating func insert(_ entry: Entry) {
        entry.openSetIndex = count
        if count == 0 { first = entry } else { others.append(entry) }
        count += 1
    }

    mutating func remove(_ entry: Entry) {
        guard let index = entry.openSetIndex.take(), count > 0 else { return }
        count -= 1
        guard let last = count == 0 ? first.take() : others.popLast(), last !== entry else { return }
        if index == 0 { first = last } else { others[index - 1] = last }
        last.openSetIndex = index
    }

    /// A copy of the entries, so that they can be removed during iteration.
    var all: [Entry] { first.map { [$0] + others } ?? [] }
}
