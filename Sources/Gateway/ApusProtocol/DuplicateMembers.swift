/// Finds duplicate member names in JSON objects. Foundation uses the first value and most other parsers use
/// the last, so a proxy and an actor could interpret the same request differently.
package enum DuplicateMembers {
    /// The maximum member count for which names are compared pairwise. Larger objects use a set, which
    /// requires an allocation.
    private static let pairwiseMax = 16

    /// Returns an error for the first repeated member of well-formed JSON, at any depth.
    package static func first(in json: borrowing Span<UInt8>) -> JSONError? {
        // `names` is a stack of the member names of all enclosing objects. `starts` has the index of each
        // object's first name.
        var names = [Range<Int>]()
        var starts = [Int]()
        var index = 0
        while index < json.count {
            switch json[index] {
            case UInt8(ascii: "\""):
                let start = index + 1
                index = JSONScanner.closingQuote(from: index, json)
                var next = index + 1
                JSONScanner.skipSpace(json, &next)
                if JSONScanner.byte(json, next) == UInt8(ascii: ":") { names.append(start..<index) }
            case UInt8(ascii: "{"): starts.append(names.count)
            case UInt8(ascii: "}"):
                let start = starts.popLast() ?? 0
                if let name = firstDuplicate(among: names[start...], in: json) {
                    return JSONError(reason: .duplicateMember, offset: name.lowerBound)
                }
                names.removeLast(names.count - start)
            default: break
            }
            index += 1
        }
        return nil
    }

    private static func firstDuplicate(
        among names: ArraySlice<Range<Int>>, in json: borrowing Span<UInt8>
    ) -> Range<Int>? {
        guard names.count > 1 else { return nil }
        var isPlain = names.count <= pairwiseMax
        for name in names where isPlain {
            for index in name where json[index] == UInt8(ascii: "\\") || json[index] >= 0x80 {
                isPlain = false
            }
        }
        guard isPlain else {
            // Compare decoded strings, so that names that differ only in escaping or Unicode normalization
            // count as duplicates, as in a Swift dictionary.
            var seen = Set<String>(minimumCapacity: names.count)
            for name in names {
                if let text = JSONSlice.text(of: name, in: json), !seen.insert(text).inserted { return name }
            }
            return nil
        }
        for later in names.indices {
            for earlier in names.startIndex..<later
            where JSONScanner.areEqual(names[earlier], names[later], json) {
                return names[later]
            }
        }
        return nil
    }
}
