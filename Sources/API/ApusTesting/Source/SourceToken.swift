/// A word or an operator of Swift source, or a pair of brackets or quotes with its content.
struct SourceToken {
    /// The token's text, or the opening character of a pair.
    let text: String
    let line: Int
    /// The tokens between brackets, or the interpolations of a string.
    var children: [SourceToken] = []

    /// The text of this token and of all nested tokens.
    var allTexts: [String] { [text] + children.flatMap(\.allTexts) }
}

extension [SourceToken] {
    /// Returns an empty text outside the array.
    func text(at index: Int) -> String { indices.contains(index) ? self[index].text : "" }

    func has(_ texts: String..., at index: Int) -> Bool {
        texts.enumerated().allSatisfy { text(at: index + $0.offset) == $0.element }
    }

    /// Whether a word can name a variable, because it is neither a member nor a label.
    func isReference(at index: Int) -> Bool {
        let isLabel = text(at: index + 1) == ":" && text(at: index - 1) != "?"
        return !isLabel && text(at: index - 1) != "."
    }

    /// Whether the variable or member at `index` is assigned, or is a collection that gains an element.
    func isWritten(at index: Int) -> Bool {
        let next = text(at: index + 1) == "[" ? index + 2 : index + 1
        if text(at: next) == "." { return ["append", "insert", "toggle"].contains(text(at: next + 1)) }
        return ["=", "+=", "-=", "*=", "/="].contains(text(at: next))
    }

    /// Returns the rest of a declaration, which continues on another line after `=`.
    func declaration(from start: Int) -> [SourceToken] {
        var end = start + 1
        while end < count, ![";", ","].contains(self[end].text) {
            let isContinued = self[end].line == self[end - 1].line || self[end - 1].text == "="
            guard isContinued else { break }
            end += 1
        }
        return Array(self[start..<end])
    }

    /// Returns the content of the first braces after `index`.
    func body(after index: Int) -> [SourceToken] { self[index...].first { $0.text == "{" }?.children ?? [] }
}
