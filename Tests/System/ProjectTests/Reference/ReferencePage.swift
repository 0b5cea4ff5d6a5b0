import Foundation
import Testing

/// A page in `docs/reference`. The text between its `generated` markers comes from the code.
struct ReferencePage {
    /// If set, the tests rewrite the pages in this folder instead of checking them. `make reference` sets it.
    private static let updatedFolder = ProcessInfo.processInfo.environment["APUS_UPDATE_REFERENCE"].map {
        URL(filePath: $0)
    }

    private let name: String
    private var file: URL {
        (Self.updatedFolder ?? Repository.root.appending(path: "docs/reference")).appending(
            path: name + ".md")
    }

    init(_ name: String) { self.name = name }

    func text() throws -> String { try String(contentsOf: file, encoding: .utf8) }

    /// Expects a generated section to contain `lines`, or rewrites the section under `make reference`.
    func expect(section: String, toBe lines: [String]) throws {
        let page = try text()
        let start = try #require(page.firstRange(of: "<!-- generated: \(section) -->\n")).upperBound
        let end = try #require(page[start...].firstRange(of: "<!-- end generated -->")).lowerBound
        let expected = "\n" + lines.joined(separator: "\n").trimmingCharacters(in: .newlines) + "\n\n"
        guard page[start..<end] != expected else { return }
        if Self.updatedFolder != nil {
            return try page.replacingCharacters(in: start..<end, with: expected).write(
                to: file, atomically: true, encoding: .utf8)
        }
        let changes = expected.split(separator: "\n").difference(
            from: page[start..<end].split(separator: "\n"))
        let diff = changes.map { change in
            switch change {
            case .insert(_, let line, _): "+ \(line)"
            case .remove(_, let line, _): "- \(line)"
            }
        }
        Issue.record("\(name).md is out of date; run `make reference`\n\(diff.joined(separator: "\n"))")
    }

    /// Returns the lines of a Markdown table, followed by a blank line.
    static func table(_ header: [String], _ rows: [[String]]) -> [String] {
        func line(_ cells: [String]) -> String {
            "| " + cells.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ") + " |"
        }
        let rule = "|" + String(repeating: "---|", count: header.count)
        return [line(header), rule] + rows.map(line) + [""]
    }

    /// Returns the contents of every file below `folder` that has the given extension.
    static func sources(in folder: String = "Sources", extension suffix: String = "swift") throws -> [String]
    {
        let root = Repository.root.appending(path: folder)
        return try FileManager.default.subpathsOfDirectory(atPath: root.path).sorted()
            .filter { $0.hasSuffix("." + suffix) }
            .map { try String(contentsOf: root.appending(path: $0), encoding: .utf8) }
    }
}
