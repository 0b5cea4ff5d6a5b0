/// The invariant codes, such as R17, that docs/internals/invariants.md defines.
///
/// Each row has the form `| CODE | … | tests |`, where a test is `Suite` or `Suite/function`.
struct RuleTable {
    struct Entry {
        /// The zero-based line number.
        var line: Int
        var tests: [String]
    }

    let page: SourceText
    private(set) var entries: [String: Entry] = [:]
    /// Problems in the table itself: codes that are defined twice or that list no test.
    private(set) var violations: [RuleViolation] = []

    init(page: SourceText) {
        self.page = page
        for (line, text) in page.lines.enumerated() where text.hasPrefix("| ") {
            let cells = text.split(separator: "|").map { $0.filter { $0 != " " } }
            guard let code = cells.first, let last = cells.last, Self.codes(in: code) == [code] else {
                continue
            }
            let pieces = last.split(separator: "`", omittingEmptySubsequences: false)
            let tests = pieces.indices.filter { $0 % 2 == 1 }.map { String(pieces[$0]) }
            if tests.isEmpty { violations.append(RuleViolation(page, line, "\(code) names no test")) }
            if entries[code] != nil {
                violations.append(RuleViolation(page, line, "\(code) is explained twice"))
            }
            entries[code] = Entry(line: line, tests: tests)
        }
    }

    /// Returns a violation for each invariant code that `source` cites but the page does not define.
    func undefinedCodes(in source: SourceText) -> [RuleViolation] {
        source.lines.enumerated().flatMap { line, text in
            Self.codes(in: text).filter { entries[$0] == nil }
                .map { RuleViolation(source, line, "\($0) is not in \(page.path)") }
        }
    }

    /// Returns a violation for each test that the page lists but that does not exist.
    func unknownTests(among tests: TestNames) -> [RuleViolation] {
        entries.sorted { $0.value.line < $1.value.line }.flatMap { code, entry in
            entry.tests.filter { !tests.contains($0) }
                .map { RuleViolation(page, entry.line, "\(code) is shown by \($0), which is no test") }
        }
    }

    /// Returns the invariant codes in `text`, such as R17. A code is one of `letters` followed by up to three
    /// digits.
    static func codes(in text: String) -> [String] {
        let bytes = Array(text.utf8)
        var codes: [String] = []
        var place = 0
        while place < bytes.count {
            let start = place
            while place < bytes.count, bytes[place].isWordByte { place += 1 }
            let word = bytes[start..<place]
            place += 1
            guard (2...4).contains(word.count), let letter = word.first, letters.contains(letter),
                word.dropFirst().allSatisfy(digits.contains), word[start + 1] != digits.lowerBound
            else { continue }
            // Skip percent-encoded bytes (%A1) and string escapes.
            if start > 0, escapes.contains(bytes[start - 1]) { continue }
            codes.append(String(decoding: word, as: UTF8.self))
        }
        return codes
    }

    private static let letters = Array("ADIRW".utf8)
    private static let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
    private static let escapes = Array("%\\#".utf8)
}

/// The repository's suites and test functions, named as for `swift test --filter`.
struct TestNames {
    /// For each type name, the test functions in the files that declare or extend the type.
    private var functions: [String: Set<String>] = [:]

    init(_ sources: [SourceText]) {
        for source in sources where source.isTest && source.isSwift {
            let names = Self.functions(of: source)
            guard !names.isEmpty else { continue }
            for type in Self.types(of: source) { functions[type, default: []].formUnion(names) }
        }
    }

    /// Returns whether a test exists. `name` has the form `Suite` or `Suite/function`.
    func contains(_ name: String) -> Bool {
        let pieces = name.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard let suite = pieces.first, let known = functions[suite] else { return false }
        return pieces.count == 1 || pieces.count == 2 && known.contains(pieces[1])
    }

    private static func types(of source: SourceText) -> [String] {
        ["struct", "class", "enum", "extension"].flatMap { keyword in
            source.codeLines(with: keyword).compactMap { source.word(after: keyword, line: $0) }
        }
    }

    private static func functions(of source: SourceText) -> Set<String> {
        Set(
            source.codeLines(with: "@Test").compactMap { line in
                (line..<min(line + functionLinesMax, source.code.count)).lazy
                    .compactMap { source.word(after: "func", line: $0) }.first
            })
    }

    /// The maximum number of lines between `@Test` and its `func`. It is large to allow for long argument
    /// lists.
    private static let functionLinesMax = 60
}
