/// Splits Swift source into nested tokens, and omits comments and the text of strings.
struct SourceLexer {
    /// Bounds the recursion. The lexer omits the rest of a file that nests more deeply.
    private static let depthMax: Int = 64

    private var rest: ArraySlice<UInt8>
    private var line: Int = 1

    static func tokens(of source: [UInt8]) -> [SourceToken] {
        var lexer = SourceLexer(rest: source[...])
        return lexer.readGroup(depth: 0)
    }

    /// Reads tokens up to and including a closing bracket.
    private mutating func readGroup(depth: Int) -> [SourceToken] {
        if depth > Self.depthMax { rest = [] }
        var tokens: [SourceToken] = []
        while let byte = rest.first {
            let start = line
            if byte <= UInt8(ascii: " ") {
                advance()
            } else if skip("//") {
                _ = read { $0 != UInt8(ascii: "\n") }
            } else if skip("/*") {
                skipComment()
            } else if let interpolations = readLiteral(depth: depth) {
                tokens.append(SourceToken(text: "\"", line: start, children: interpolations))
            } else if Self.isInWord(byte) {
                tokens.append(SourceToken(text: read(while: Self.isInWord), line: start))
            } else if Self.isInOperator(byte) {
                tokens.append(SourceToken(text: read(while: Self.isInOperator), line: start))
            } else {
                advance()
                if ")]}".utf8.contains(byte) { break }
                let children = "([{".utf8.contains(byte) ? readGroup(depth: depth + 1) : []
                tokens.append(
                    SourceToken(text: String(Unicode.Scalar(byte)), line: start, children: children))
            }
        }
        return tokens
    }

    /// Reads a string or a `#/…/#` pattern, and returns its interpolations. Returns nil at any other token.
    private mutating func readLiteral(depth: Int) -> [SourceToken]? {
        guard rest.first == UInt8(ascii: "#") || rest.first == UInt8(ascii: "\"") else { return nil }
        let hashes = String(decoding: rest.prefix { $0 == UInt8(ascii: "#") }, as: UTF8.self)
        let quote = ["\"\"\"", "\"", "/"].first { rest.starts(with: (hashes + $0).utf8) }
        guard let quote else { return nil }
        rest.removeFirst(hashes.count + quote.count)
        var interpolations: [SourceToken] = []
        while !rest.isEmpty, !skip(quote + hashes) {
            if skip("\\" + hashes + "(") {
                interpolations.append(
                    SourceToken(text: "(", line: line, children: readGroup(depth: depth + 1)))
            } else {
                _ = skip("\\" + hashes)
                advance()
            }
        }
        return interpolations
    }

    private mutating func skipComment() {
        var depth = 1
        while depth > 0, !rest.isEmpty {
            if skip("/*") {
                depth += 1
            } else if skip("*/") {
                depth -= 1
            } else {
                advance()
            }
        }
    }

    private mutating func advance() {
        let byte = rest.popFirst()
        if byte == UInt8(ascii: "\n") { line += 1 }
    }

    private mutating func skip(_ text: String) -> Bool {
        guard rest.starts(with: text.utf8) else { return false }
        rest.removeFirst(text.utf8.count)
        return true
    }

    private mutating func read(while matches: (UInt8) -> Bool) -> String {
        let bytes = rest.prefix(while: matches)
        rest.removeFirst(bytes.count)
        return String(decoding: bytes, as: UTF8.self)
    }

    private static func isInWord(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "_", "$": true
        default: byte >= 0x80
        }
    }

    private static func isInOperator(_ byte: UInt8) -> Bool { "+-*/=<>!".utf8.contains(byte) }
}
