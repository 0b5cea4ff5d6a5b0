/// Converts users' names to ASCII identifiers, and gives different definitions different identifiers (A89).
struct IdentifierTable<Definition: Equatable> {
    /// The definitions in the order of their first use.
    private(set) var entries: [(identifier: String, definition: Definition)] = []
    /// The keys have no case and no separators, because client generators change both.
    private var indices: [String: Int] = [:]

    /// Returns the identifier in `PascalCase` or `snake_case`. It ends with a number if the name is taken.
    mutating func identifier(_ name: String, for definition: Definition, isType: Bool) -> String {
        let ascii: [String] = zip(" \(name)".unicodeScalars, name.unicodeScalars).map { previous, scalar in
            // Swift reflects a space in a raw identifier as U+00A0.
            guard scalar.isASCII || scalar == "\u{A0}" else { return " u\(String(scalar.value, radix: 16)) " }
            guard scalar.properties.isAlphabetic || "0"..."9" ~= scalar else { return " " }
            return "a"..."z" ~= previous && "A"..."Z" ~= scalar ? " \(scalar)" : "\(scalar)"
        }
        // Limit the length, because generators use identifiers as file names.
        var words: [String] = ascii.joined().prefix(100).split(separator: " ").map(String.init)
        if words.first?.first?.isLetter != true { words.insert("n", at: 0) }
        let stem: [String] = words
        var number: Int = 1
        while let index = indices[words.joined().lowercased()] {
            if entries[index].definition == definition { return entries[index].identifier }
            number += 1
            words = stem + ["\(number)"]
        }
        indices[words.joined().lowercased()] = entries.count
        let type: String = words.map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
        entries.append((isType ? type : words.joined(separator: "_").lowercased(), definition))
        return entries[entries.count - 1].identifier
    }
}
