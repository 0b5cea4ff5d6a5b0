/// A user's name for a member, and its identifier in generated Swift code (A89).
struct SwiftName {
    /// The words that need backticks.
    private static let keywords: Set<Substring> = Set(
        """
        as associatedtype await break case catch class continue default defer deinit do else enum extension \
        fallthrough false fileprivate for func guard if import in internal is nil operator precedencegroup \
        private protocol public repeat rethrows return static struct subscript super switch throw throws \
        true try typealias where while
        """.split(separator: " "))
    /// The words that cannot be both a property and an argument label.
    private static let unusable: Set<String> = ["init", "self", "inout", "let", "var", "hashValue"]

    let original: String
    let identifier: String

    var isRenamed: Bool { identifier != original }
    /// The identifier, with backticks if it is a keyword.
    var escaped: String { Self.keywords.contains(identifier[...]) ? "`\(identifier)`" : identifier }
    /// The original name as a string literal.
    var literal: String { "\"" + original.unicodeScalars.map { $0.escaped(asASCII: true) }.joined() + "\"" }
    /// The declaration of an enum case whose raw value is the original name.
    var rawCase: String { isRenamed ? "case \(escaped) = \(literal)" : "case \(escaped)" }

    /// Gives the members of one type distinct identifiers. A name that is usable in Swift stays unchanged.
    static func distinct(_ names: [String]) -> [SwiftName] {
        var unclaimed = Set(names.filter(isUsable))
        var taken = unclaimed.union(unusable)
        return names.map { name in
            if isUsable(name), unclaimed.contains(name) {
                unclaimed.remove(name)
                return SwiftName(original: name, identifier: name)
            }
            let stem = camelCase(name)
            var identifier = stem
            var number = 1
            while taken.contains(identifier) {
                number += 1
                identifier = "\(stem)\(number)"
            }
            taken.insert(identifier)
            return SwiftName(original: name, identifier: identifier)
        }
    }

    /// Only types start with a capital letter, so a member never collides with a nested type.
    private static func isUsable(_ name: String) -> Bool {
        let pattern = /([a-z]|_[a-z0-9])[A-Za-z0-9_]*/.matchingSemantics(.unicodeScalar)
        return name.wholeMatch(of: pattern) != nil && !unusable.contains(name)
    }

    private static func camelCase(_ name: String) -> String {
        var table = IdentifierTable<String>()
        let words = table.identifier(name, for: name, isType: false).split(separator: "_")
        let capitalized: [String] = words.dropFirst().map { $0.prefix(1).uppercased() + $0.dropFirst() }
        return String(words[0]) + capitalized.joined()
    }
}
