/// A set that iterates in ascending order. An insertion or removal needs two binary searches, and shifts the
/// elements of one short chunk.
///
/// The least element is stored inline, because most indexes of an actor have only one.
package struct SortedSet<Element: Comparable & Sendable>: Sendable {
    private static var chunkLengthMax: Int { 256 }

    package private(set) var first: Element?
    /// The elements after `first`. No chunk is empty.
    private var chunks: [[Element]] = []

    package init() {}

    package var isEmpty: Bool { first == nil }
    package var count: Int { chunks.reduce(isEmpty ? 0 : 1) { $0 + $1.count } }

    package mutating func insert(_ element: Element) {
        guard let least = first else {
            first = element
            return
        }
        guard element != least else { return }
        first = Swift.min(element, least)
        insertIntoChunk(Swift.max(element, least))
    }

    private mutating func insertIntoChunk(_ element: Element) {
        guard !chunks.isEmpty else {
            chunks.append([element])
            return
        }
        let (chunk, offset) = position(of: element)
        if offset < chunks[chunk].count, chunks[chunk][offset] == element { return }
        chunks[chunk].insert(element, at: offset)
        guard chunks[chunk].count > Self.chunkLengthMax else { return }
        let upperHalf = Array(chunks[chunk].suffix(Self.chunkLengthMax / 2))
        chunks[chunk].removeLast(upperHalf.count)
        chunks.insert(upperHalf, at: chunk + 1)
    }

    package mutating func remove(_ element: Element) {
        guard let least = first else { return }
        if element == least {
            first = chunks.isEmpty ? nil : remove(at: 0, inChunk: 0)
        } else if !chunks.isEmpty {
            let (chunk, offset) = position(of: element)
            guard offset < chunks[chunk].count, chunks[chunk][offset] == element else { return }
            _ = remove(at: offset, inChunk: chunk)
        }
    }

    private mutating func remove(at offset: Int, inChunk chunk: Int) -> Element {
        let element = chunks[chunk].remove(at: offset)
        if chunks[chunk].isEmpty { chunks.remove(at: chunk) }
        return element
    }

    /// Returns the least element that is greater than `bound`.
    package func first(after bound: Element) -> Element? {
        guard let least = first, least <= bound else { return first }
        let chunk = chunks.prefixCount { $0[$0.count - 1] <= bound }
        guard chunk < chunks.count else { return nil }
        return chunks[chunk][chunks[chunk].prefixCount { $0 <= bound }]
    }

    /// Returns the greatest element that satisfies a condition.
    package func last(where matches: (Element) -> Bool) -> Element? {
        for chunk in chunks.reversed() {
            if let match = chunk.last(where: matches) { return match }
        }
        guard let first, matches(first) else { return nil }
        return first
    }

    /// Returns where an element is or belongs. There must be a chunk.
    private func position(of element: Element) -> (chunk: Int, offset: Int) {
        let lastChunk = chunks.count - 1
        let end = chunks[lastChunk].count
        // Tickets, sequence numbers and deadlines mostly arrive in ascending order.
        if chunks[lastChunk][end - 1] < element { return (lastChunk, end) }
        let chunk = chunks.prefixCount { $0[$0.count - 1] < element }
        return (chunk, chunks[chunk].prefixCount { $0 < element })
    }
}

extension SortedSet: Sequence {
    package struct Iterator: IteratorProtocol {
        fileprivate var first: Element?
        fileprivate var others: FlattenSequence<[[Element]]>.Iterator

        package mutating func next() -> Element? { first.take() ?? others.next() }
    }

    package func makeIterator() -> Iterator { Iterator(first: first, others: chunks.joined().makeIterator()) }
}
