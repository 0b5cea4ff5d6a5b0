/// Suggests corrections for misspelled names.
package enum Spelling {
    /// Returns the most similar name, ignoring case, `_` and `-`. The allowed edit distance grows from 0 to 2
    /// with the length of `name`. Returns `nil` if no name is close enough, or if `name` exceeds 40 bytes.
    package static func nearest(to name: String, among names: some Sequence<String>) -> String? {
        let wanted = normalized(name)
        guard 1...40 ~= wanted.count else { return nil }
        // Allow fewer edits for short names, where a single edit usually gives an unrelated word.
        let limit =
            switch wanted.count {
            case ..<4: 0
            case ..<7: 1
            default: 2
            }
        return names.filter { $0.utf8.count <= 42 }
            .map { (name: $0, distance: distance(wanted, normalized($0))) }
            .filter { $0.distance <= limit }
            .min { $0.distance < $1.distance }?.name
    }

    /// Whether two names differ only in the order of two adjacent letters.
    static func isTransposition(_ name: String, of other: String) -> Bool {
        guard name.utf8.count <= 42 else { return false }
        var letters: [UInt8] = normalized(name)
        let wanted: [UInt8] = normalized(other)
        guard letters.count == wanted.count,
            let index = letters.indices.dropLast().first(where: { letters[$0] != wanted[$0] })
        else { return false }
        letters.swapAt(index, index + 1)
        return letters == wanted
    }

    static func normalized(_ name: String) -> [UInt8] {
        name.lowercased().utf8.filter { $0 != UInt8(ascii: "_") && $0 != UInt8(ascii: "-") }
    }

    /// The Levenshtein distance, computed with the Wagner-Fischer algorithm.
    private static func distance(_ a: [UInt8], _ b: [UInt8]) -> Int {
        var row = Array(0...b.count)
        for (i, letter) in a.enumerated() {
            var diagonal = row[0]
            row[0] = i + 1
            for (j, other) in b.enumerated() {
                let above = row[j + 1]
                let substitution = diagonal + (letter == other ? 0 : 1)
                row[j + 1] = min(substitution, row[j] + 1, above + 1)
                diagonal = above
            }
        }
        return row[b.count]
    }
}
