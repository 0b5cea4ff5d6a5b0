import ApusBase
import Testing

@Suite("The manual agrees with the table of format features")
struct FormatFeatureTests {
    private static let internalsPage: String = "docs/internals/formats.md"

    private var versions: [String] { (1...FormatVersion.current.rawValue).map { String($0) } }

    /// Returns the cells of the table in a section, without the table's header.
    private func rows(under heading: String, in path: String) throws -> [[String]] {
        let lines: [String] = try SourceText(root: Repository.root, path: path).lines
        let section = lines.drop { $0 != heading }.dropFirst().prefix { !$0.hasPrefix("## ") }
        return section.filter { $0.hasPrefix("|") }.dropFirst(2).map { line -> [String] in
            line.split(separator: "|").map { $0.split(separator: " ").joined(separator: " ") }
        }
    }

    @Test("The formats page lists exactly the features of each version")
    func formatsPageListsEveryFeature() throws {
        var listed: Set<String> = []
        for row in try rows(under: "## Features", in: Self.internalsPage) {
            for name in row[1].split(whereSeparator: { ", `".contains($0) }) {
                listed.insert("\(name) in version \(row[0])")
            }
        }
        let declared = Set<String>(FormatFeature.allCases.map { "\($0) in version \($0.firstVersion)" })
        #expect(declared.subtracting(listed).isEmpty, "add these features to the page")
        #expect(listed.subtracting(declared).isEmpty, "the code does not declare these features")
    }

    @Test("The formats page has a section for each version")
    func formatsPageHasEveryVersion() throws {
        let prefix: String = "## Format version "
        let lines: [String] = try SourceText(root: Repository.root, path: Self.internalsPage).lines
        let found: [String] = lines.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
        #expect(found == versions)
    }
}
