/// A violation of a project rule, with its location.
struct RuleViolation: CustomStringConvertible {
    let path: String
    /// The one-based line number.
    let line: Int
    let message: String

    /// Creates a violation from a zero-based line number.
    init(_ source: SourceText, _ line: Int, _ sentence: String) {
        path = source.path
        self.line = line + 1
        self.message = sentence
    }

    var description: String { "\(path):\(line): \(message)" }
}

/// The rules that are checked on each file separately (CONTRIBUTING.md).
enum StyleRules {
    static let linesMax = 500
    static let testLinesMax = 800
    static let functionLinesMax = 70
    static let columnsMax = 110

    static let all: [(name: String, check: @Sendable (SourceText) -> [RuleViolation])] = [
        ("file length", fileLength), ("function length", functionLength), ("line length", lineLength),
        ("whitespace", whitespace), ("names", bannedNames), ("unfinished work", unfinishedWork),
        ("escape hatches", escapeHatches), ("foreign words", forbiddenWords),
    ]

    static func fileLength(_ source: SourceText) -> [RuleViolation] {
        guard source.isSwift || source.isC else { return [] }
        let limit = source.isTest || source.path == "Package.swift" ? testLinesMax : linesMax
        let count = source.text.hasSuffix("\n") ? source.lines.count - 1 : source.lines.count
        return count > limit
            ? [RuleViolation(source, limit, "the file has \(count) lines, the limit is \(limit)")] : []
    }

    static func lineLength(_ source: SourceText) -> [RuleViolation] {
        guard source.isSwift || source.isC else { return [] }
        return source.lines.indices.compactMap { line in
            // Fast path: a line never has more columns than bytes, and bytes are cheaper to count.
            guard source.lines[line].utf8.count > columnsMax else { return nil }
            let columns = source.lines[line].count
            return columns > columnsMax ? RuleViolation(source, line, "the line has \(columns) columns") : nil
        }
    }

    static func whitespace(_ source: SourceText) -> [RuleViolation] {
        var violations: [RuleViolation] = []
        let mayHoldTabs = source.fileName == "Makefile"
        for (line, text) in source.lines.enumerated() {
            if !mayHoldTabs, text.containsBytes(of: "\t") {
                violations.append(RuleViolation(source, line, "a tab"))
            }
            if let last = text.utf8.last, last == UInt8(ascii: " ") || last == UInt8(ascii: "\r") {
                violations.append(RuleViolation(source, line, "blanks at the end of the line"))
            }
        }
        if !source.text.isEmpty, !source.text.hasSuffix("\n") {
            violations.append(RuleViolation(source, source.lines.count - 1, "no newline at the end"))
        }
        if source.text.hasSuffix("\n\n") {
            violations.append(RuleViolation(source, source.lines.count - 2, "an empty line at the end"))
        }
        return violations
    }

    static func bannedNames(_ source: SourceText) -> [RuleViolation] {
        let banned = ["Utils", "Util", "Utilities", "Helpers", "Helper", "Manager"]
        func offends(_ name: String) -> Bool { banned.contains { name.hasSuffix($0) } }
        var violations: [RuleViolation] = []
        for part in source.path.split(separator: "/") {
            let name = part.split(separator: ".").first.map(String.init) ?? ""
            if offends(name) {
                violations.append(RuleViolation(source, 0, "\(name) does not say what it is"))
            }
        }
        guard source.isSwift else { return violations }
        for keyword in ["struct", "class", "enum", "actor", "protocol", "typealias", "extension"] {
            for line in source.codeLines(with: keyword) {
                let words = source.code[line].split { !$0.isWordByte }.map {
                    String(decoding: $0, as: UTF8.self)
                }
                guard let place = words.firstIndex(of: keyword), place + 1 < words.count else { continue }
                if keyword != "extension", offends(words[place + 1]) {
                    violations.append(
                        RuleViolation(source, line, "\(words[place + 1]) does not say what it is"))
                }
            }
        }
        return violations
    }

    static func unfinishedWork(_ source: SourceText) -> [RuleViolation] {
        guard source.folder == "Sources" || source.folder == "Examples" else { return [] }
        var violations: [RuleViolation] = []
        for word in ["TODO", "FIXME", "XXX"] where source.text.containsBytes(of: word) {
            for (line, text) in source.lines.enumerated()
            where Array(text.utf8).contains(word: Array(word.utf8)) {
                violations.append(RuleViolation(source, line, word))
            }
        }
        guard source.isSwift else { return violations }
        return violations
            + source.codeLines(with: "fatalError(").map { RuleViolation(source, $0, "fatalError") }
    }

    /// Requires a comment on, or within three lines above, each use of `@unchecked Sendable`, `unsafe` or
    /// `precondition`.
    static func escapeHatches(_ source: SourceText) -> [RuleViolation] {
        guard source.isSwift, source.folder == "Sources" || source.folder == "Examples" else { return [] }
        let words = [
            "@unchecked Sendable", "unsafe", "unsafeBitCast", "precondition(", "preconditionFailure(",
        ]
        return words.flatMap { word in
            source.codeLines(with: word).compactMap { line in
                let near = max(0, line - 3)...line
                if near.contains(where: { hasComment(source, $0) }) { return nil }
                return RuleViolation(source, line, "\(word) without a comment that says why")
            }
        }
    }

    private static func hasComment(_ source: SourceText, _ line: Int) -> Bool {
        let text = Array(source.lines[line].utf8)
        let code = source.code[line]
        for place in text.indices.dropLast() where text[place] == UInt8(ascii: "/") {
            guard text[place + 1] == UInt8(ascii: "/"), code[place] == UInt8(ascii: " ") else { continue }
            // The slashes start a comment, rather than being in a string literal, if the quotes before them
            // are balanced.
            let quotes = text[..<place].reduce(0) { $0 + ($1 == UInt8(ascii: "\"") ? 1 : 0) }
            if quotes % 2 == 0 { return true }
        }
        return false
    }

    /// Rejects remarks about the tools with which the code was written.
    static func forbiddenWords(_ source: SourceText) -> [RuleViolation] {
        // Concatenated, so that this file does not violate the rule.
        let words = ["Cla" + "ude", "Chat" + "GPT", "Copi" + "lot", "AI-gen" + "erated", "AI gen" + "erated"]
        return words.filter { source.text.containsBytes(of: $0) }.flatMap { word in
            source.lines.indices.filter { source.lines[$0].contains(word) }
                .map { RuleViolation(source, $0, "the word \(word)") }
        }
    }
}
