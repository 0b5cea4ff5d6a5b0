import Foundation

/// A Markdown page and its Swift code blocks.
///
/// A comment on the line above a block selects how the block is checked:
/// - No comment: the blocks of a page are type-checked together, as one file.
/// - `<!-- file: PATH -->`: the block is a file of the tutorial's package.
/// - `<!-- excerpt -->`: the block is a part of one of the tutorial's files.
/// - `<!-- requires: PACKAGE -->`: the block is not compiled, because Apus does not depend on that package.
struct Page {
    /// The page's path, relative to the repository root.
    let path: String
    /// The page's lines, blanked except for unmarked code blocks, so that diagnostics have the page's line
    /// numbers.
    private(set) var examples: [String] = []
    private(set) var files: [String: String] = [:]
    private(set) var excerpts: [String] = []

    var hasExamples: Bool { examples.contains { !$0.isEmpty } }

    init(_ path: String) throws {
        self.init(
            path, text: try String(contentsOf: Repository.root.appending(path: path), encoding: .utf8))
    }

    init(_ path: String, text: String) {
        self.path = path
        let lines = text.components(separatedBy: "\n")
        examples = Array(repeating: "", count: lines.count)
        for start in lines.indices where lines[start] == "```swift" {
            let block = lines[(start + 1)...].prefix { $0 != "```" }
            let comment = start > 0 ? lines[start - 1] : ""
            if let match = comment.wholeMatch(of: /<!-- file: (\S+) -->/) {
                files[String(match.1)] = block.joined(separator: "\n") + "\n"
            } else if comment == "<!-- excerpt -->" {
                excerpts.append(block.joined(separator: "\n"))
            } else if !comment.hasPrefix("<!-- requires: ") {
                examples.replaceSubrange(block.indices, with: block)
            }
        }
    }

    /// The page's example code, with `private` added to each top-level declaration. This allows all pages to
    /// be compiled as one module even though they reuse type names.
    var isolatedSource: String {
        let declaration = /((?:@\w+(?:\(.*\))? )*)((?:final class|struct|enum|actor|protocol|func|let) .*)/
        return examples.map { line in
            if line == "@main" { return "" }
            // An extension with a conformance cannot have an access level.
            if line.wholeMatch(of: /extension \w+ \{/) != nil { return "private " + line }
            return line.wholeMatch(of: declaration).map { "\($0.1)private \($0.2)" } ?? line
        }.joined(separator: "\n")
    }

    /// Returns the README, the manual and the DocC articles. Decision records are skipped, because they may
    /// quote outdated code.
    static func all() throws -> [Page] {
        let paths = try ["docs", "Sources/API"].flatMap { folder in
            try FileManager.default.subpathsOfDirectory(
                atPath: Repository.root.appending(path: folder).path
            )
            .filter { $0.hasSuffix(".md") && !$0.contains("decisions/") }
            .map { "\(folder)/\($0)" }
        }
        return try (["README.md"] + paths.sorted()).map { try Page($0) }
    }
}
