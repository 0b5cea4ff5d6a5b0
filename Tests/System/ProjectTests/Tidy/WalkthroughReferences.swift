/// Checks the `File.swift: function` references in the walkthroughs of internals/architecture.md.
struct WalkthroughReferences {
    /// The maximum number of files in one walkthrough.
    static let filesMax = 8

    private struct Point {
        /// The zero-based line number.
        var line: Int
        var file: String
        var function: String
    }

    private let page: SourceText
    /// The `File.swift: function` references, with one array for each section of the page.
    private var walkthroughs: [[Point]] = []

    init(page: SourceText) {
        self.page = page
        var walkthrough: [Point] = []
        for (line, text) in page.lines.enumerated() {
            if text.hasPrefix("#") {
                walkthroughs.append(walkthrough)
                walkthrough = []
            }
            let pieces = text.split(separator: "`", omittingEmptySubsequences: false)
            for index in pieces.indices where index % 2 == 1 {
                let names = pieces[index].split(separator: " ").map(String.init)
                guard names.count == 2, names[0].hasSuffix(".swift:") else { continue }
                walkthrough.append(Point(line: line, file: String(names[0].dropLast()), function: names[1]))
            }
        }
        walkthroughs.append(walkthrough)
        walkthroughs.removeAll(where: \.isEmpty)
    }

    var count: Int { walkthroughs.count }

    /// Returns the references to missing functions, and the walkthroughs with too many files.
    func violations(among sources: [SourceText]) -> [RuleViolation] {
        let files = Dictionary(grouping: sources.filter { $0.folder == "Sources" }, by: \.fileName)
        var violations: [RuleViolation] = []
        for walkthrough in walkthroughs {
            let count = Set(walkthrough.map(\.file)).count
            if count > Self.filesMax {
                violations.append(
                    RuleViolation(page, walkthrough[0].line, "\(count) files, the limit is \(Self.filesMax)"))
            }
            for point in walkthrough {
                let isThere = files[point.file, default: []].contains {
                    $0.declares(function: point.function)
                }
                if isThere { continue }
                violations.append(
                    RuleViolation(page, point.line, "\(point.file) has no function \(point.function)"))
            }
        }
        return violations
    }
}

extension SourceText {
    func declares(function: String) -> Bool {
        codeLines(with: "func").contains { word(after: "func", line: $0) == function }
    }

    /// Returns the word after `keyword` in a line of code.
    func word(after keyword: String, line: Int) -> String? {
        let words = code[line].split { !$0.isWordByte }.map { String(decoding: $0, as: UTF8.self) }
        guard let place = words.firstIndex(of: keyword), place + 1 < words.count else { return nil }
        return words[place + 1]
    }
}
