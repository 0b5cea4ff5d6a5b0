/// Caches the JSON of a state's large collections, so that only changed elements are encoded again.
///
/// `@unchecked Sendable`: it holds only types with a `ValueLayout`, which have value semantics.
package struct EncodedCollections: @unchecked Sendable {
    fileprivate struct Entry {
        /// The array that was encoded. Retaining it makes later mutations copy on write, so an element whose
        /// in-memory bytes still match is unchanged.
        var elements: Any
        var level: Int
        /// The JSON of each element, followed by a comma.
        var json: [UInt8] = []
        /// The offset of each element in `json`, plus the end offset.
        var startOffsets: [Int] = [0]
        /// For a dictionary, the element indices sorted by key.
        var sortedIndices: [Int] = []
    }

    /// The minimum size of a cached collection. Smaller collections are as fast to encode as to compare.
    fileprivate static let countMin = 16
    /// The maximum number of consecutive removed elements that matching can skip.
    fileprivate static let skipMax = 8

    private var previousEntries: ArraySlice<Entry> = []
    fileprivate var entries: [Entry] = []

    package init() {}

    var forNextEncoding: EncodedCollections {
        var next = EncodedCollections()
        next.previousEntries = entries[...]
        return next
    }

    /// Returns the next entry of the previous encoding that has this type and nesting level. The entry may
    /// belong to a different collection, which only causes cache misses.
    fileprivate mutating func takePreviousEntry(_ wanted: Any.Type, level: Int) -> Entry? {
        let found = previousEntries.prefix(Self.skipMax).firstIndex {
            $0.level == level && type(of: $0.elements) == wanted
        }
        guard let found else { return nil }
        defer { previousEntries = previousEntries[(found + 1)...] }
        return previousEntries[found]
    }
}

/// A collection that `JSONOutput` encodes directly, without calling `encode(to:)`.
protocol EncodableCollection { func write(to output: JSONOutput) throws }

extension EncodableCollection {
    /// Writes the collection at `value`, which must point to an instance of `Self`.
    static func write(_ value: UnsafeRawPointer, to output: JSONOutput) throws {
        try value.assumingMemoryBound(to: Self.self).pointee.write(to: output)
    }
}

extension Array: EncodableCollection where Element: Encodable {
    func write(to output: JSONOutput) throws {
        let place = output.position
        output.beginContainer(at: place, isObject: false)
        if let layout = output.layout(of: Element.self, count: count) {
            return try output.writeCached(self, layout, sorts: false) { try output.write($0) }
        }
        for element in self {
            output.beginValue(in: place, key: nil)
            try output.write(element)
        }
    }
}

extension Set: EncodableCollection where Element: Encodable {
    func write(to output: JSONOutput) throws { try Array(self).write(to: output) }
}

extension Dictionary: EncodableCollection where Key == String, Value: Encodable {
    func write(to output: JSONOutput) throws {
        let place = output.position
        output.beginContainer(at: place, isObject: true)
        if let layout = output.layout(of: Element.self, count: count) {
            return try output.writeCached(Array(self), layout, sorts: true) {
                output.write(key: $0.key)
                try output.write($0.value)
            }
        }
        for (key, value) in self {
            output.beginValue(in: place, key: key)
            try output.write(value)
        }
    }
}

extension JSONOutput {
    private typealias Entry = EncodedCollections.Entry

    /// Returns the element layout, or nil if the collection should not be cached.
    fileprivate func layout(of element: Any.Type, count: Int) -> ValueLayout? {
        count >= EncodedCollections.countMin && collectionCache != nil ? ValueLayout.of(element) : nil
    }

    /// Writes the elements into the open container, reusing the cached JSON of unchanged ones.
    fileprivate func writeCached<Element>(
        _ elements: [Element], _ layout: ValueLayout, sorts: Bool, _ write: (Element) throws -> Void
    ) throws {
        // Nested collections are cached as part of their element, not separately.
        var own = collectionCache.take()
        defer { collectionCache = own }
        let start = position
        let old =
            own?.takePreviousEntry([Element].self, level: start.level)
            ?? Entry(elements: [Element](), level: 0)
        let sources = (old.elements as? [Element] ?? []).withUnsafeBytes { old in
            elements.withUnsafeBytes {
                layout.matchingIndices(of: $0, in: old, stride: MemoryLayout<Element>.stride)
            }
        }
        var new = Entry(elements: elements, level: start.level)
        new.startOffsets.reserveCapacity(sources.count + 1)
        while case let index = new.startOffsets.count - 1, index < sources.count {
            if sources[index] == nil {
                try write(elements[index])
                append(",")
                new.startOffsets.append(bytes.count - start.offset)
            } else {
                copy(sources[index...], from: old, to: &new)
            }
        }
        guard !needsFallback else { return }
        new.json = Array(bytes[start.offset...])
        if sorts { sort(&new, at: start.offset, sources, old) }
        bytes.removeLast()
        own?.entries.append(new)
    }

    /// Copies the cached JSON of the next contiguous range of unchanged elements. `sources` contains the
    /// index in `old` of each remaining element.
    private func copy(_ sources: ArraySlice<Int?>, from old: Entry, to new: inout Entry) {
        guard let first = sources.first ?? nil, let end = new.startOffsets.last else { return }
        var next = first
        for source in sources {
            guard source == next else { break }
            next += 1
            new.startOffsets.append(end + old.startOffsets[next] - old.startOffsets[first])
        }
        bytes.append(contentsOf: old.json[old.startOffsets[first]..<old.startOffsets[next]])
    }

    /// Sorts a dictionary's encoded members by key. Unchanged members start in their previous order, which
    /// makes the sort faster.
    private func sort(_ new: inout Entry, at offset: Int, _ sources: [Int?], _ old: Entry) {
        var moved = [Int?](repeating: nil, count: old.sortedIndices.count)
        for (index, source) in sources.enumerated() { if let source { moved[source] = index } }
        let starts = new.startOffsets
        // Swift's sort merges presorted runs, so this takes nearly linear time.
        new.sortedIndices =
            (old.sortedIndices.compactMap { moved[$0] } + sources.indices.filter { sources[$0] == nil })
            .sorted { keyPrecedes(offset + starts[$0], offset + starts[$1]) }
        bytes.removeLast(new.json.count)
        new.json.withUnsafeBufferPointer { json in
            for index in new.sortedIndices {
                bytes.append(
                    contentsOf: UnsafeBufferPointer(rebasing: json[starts[index]..<starts[index + 1]]))
            }
        }
    }
}

extension ValueLayout {
    /// Returns the index of an identical old element for each new element, or nil if none is found. Tries the
    /// indices just after the previous match, then the same index, then the same offset from the end.
    fileprivate func matchingIndices(
        of new: UnsafeRawBufferPointer, in old: UnsafeRawBufferPointer, stride: Int
    ) -> [Int?] {
        let count = new.count / stride
        let oldCount = old.count / stride
        guard let new = new.baseAddress, let old = old.baseAddress else {
            return Array(repeating: nil, count: count)
        }
        var next = 0
        return (0..<count).map { index in
            func fits(_ source: Int) -> Bool {
                source >= 0 && source < oldCount
                    && areIdentical(at: new + index * stride, old + source * stride)
            }
            let fromEnd = index + oldCount - count
            let found =
                (next...next + EncodedCollections.skipMax).first(where: fits)
                ?? (fits(index) ? index : fits(fromEnd) ? fromEnd : nil)
            if let found { next = found + 1 }
            return found
        }
    }
}
