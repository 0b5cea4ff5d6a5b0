import Foundation
import Testing

/// Checks references to invariant codes, tests, pages and headings.
@Suite("All references resolve")
struct PageTests {
    private func ruleTable() throws -> RuleTable {
        let page = try Repository.sources().first { $0.path == "docs/internals/invariants.md" }
        return RuleTable(page: try #require(page))
    }

    @Test("Every cited code is explained")
    func everyCitedCodeIsExplained() throws {
        let rules = try ruleTable()
        #expect(rules.entries.count > 100)
        for breach in rules.violations { Issue.record("\(breach)") }
        for breach in try Repository.sources().flatMap(rules.undefinedCodes) { Issue.record("\(breach)") }
    }

    @Test("Every test that is named exists")
    func everyTestThatIsNamedExists() throws {
        let tests = TestNames(try Repository.sources())
        for breach in try ruleTable().unknownTests(among: tests) { Issue.record("\(breach)") }
    }

    @Test("Every link resolves")
    func everyLinkResolves() throws {
        let sources = try Repository.sources()
        let pages = PageLinks(sources) { path in
            FileManager.default.fileExists(atPath: Repository.root.appendingPathComponent(path).path)
        }
        for source in sources {
            for breach in pages.brokenLinks(in: source) + pages.unknownPages(in: source) {
                Issue.record("\(breach)")
            }
        }
    }

    @Test("Every documented code path exists")
    func everyDocumentedCodePathExists() throws {
        let sources = try Repository.sources()
        let page = try #require(sources.first { $0.path == "docs/internals/architecture.md" })
        let ways = WalkthroughReferences(page: page)
        #expect(ways.count >= 5, "a request, a step, a failover, a message to another actor, and a database")
        for page in sources where page.path.hasSuffix(".md") && page.text.contains(".swift: ") {
            for breach in WalkthroughReferences(page: page).violations(among: sources) {
                Issue.record("\(breach)")
            }
        }
    }

    // MARK: Self-tests of the checks

    private func source(_ text: String, path: String = "Sources/API/Apus/Sample.swift") -> SourceText {
        SourceText(path: path, text: text)
    }

    // Concatenated, so that this file does not itself cite an unknown code.
    private static let undefinedCode = "R" + "99"

    @Test("Undefined codes are reported")
    func undefinedCodesAreReported() {
        let rules = RuleTable(
            page: source("| R1 | a rule | `GateTests/gate` |\n", path: "docs/internals/invariants.md"))
        #expect(rules.violations.isEmpty)
        for text in [
            "// (\(Self.undefinedCode), R1)", "fail(\"\(Self.undefinedCode): no\")",
            "R1 to \(Self.undefinedCode)",
        ] {
            #expect(rules.undefinedCodes(in: source(text)).count == 1, "\(text)")
        }
        for text in [
            "// R1", "\"%\(Self.undefinedCode)\"", "let x\(Self.undefinedCode) = 1", "-O2", "SHA256", "A",
            "R0",
        ] {
            #expect(rules.undefinedCodes(in: source(text)).isEmpty, "\(text)")
        }
    }

    @Test("Unknown tests are reported")
    func unknownTestsAreReported() {
        let tests = TestNames([
            source(
                """
                @Suite("Gate") struct GateTests {
                    @Test("R1: with a table",
                        arguments: [1])
                    func gate(number: Int) {}
                    func helper() {}
                }
                """, path: "Tests/Actors/ApusRuntimeTests/Partition/GateTests.swift"),
            source("struct Plain { func gate() {} }\n", path: "Tests/Actors/ApusRuntimeTests/Plain.swift"),
        ])
        for name in ["GateTests", "GateTests/gate"] { #expect(tests.contains(name)) }
        for name in ["GateTests/helper", "GateTests/none", "Plain/gate", "Gate", "GateTests/gate/a", ""] {
            #expect(!tests.contains(name), "\(name)")
        }
        let page =
            "| R1 | a rule | `GateTests/none` |\n| R2 | another | none |\n| R1 | again | `GateTests` |\n"
        let rules = RuleTable(page: source(page, path: "docs/internals/invariants.md"))
        #expect(rules.violations.map(\.line) == [2, 3])
        let first = RuleTable(page: source(String(page.prefix(35)), path: "docs/internals/invariants.md"))
        #expect(first.unknownTests(among: tests).map(\.line) == [1])
    }

    @Test("Broken links are reported")
    func brokenLinksAreReported() {
        let guide = source("# A guide\n\n## What `it` does, and how\n", path: "docs/README.md")
        let pages = PageLinks([guide]) { $0 == "docs/README.md" || $0 == "deploy" }
        let links = { (text: String) in
            pages.brokenLinks(in: self.source(text, path: "docs/README.md")).count
        }
        let good = "[a](README.md) [b](README.md#what-it-does-and-how) [c](../deploy) [d](https://a.b/c)"
        #expect(links(good) == 0)
        #expect(links("[a](README) [b](README.md#why) [c](deploy)") == 3)
        #expect(pages.unknownPages(in: source("// See `README.md`, docs/README.md.")).isEmpty)
        #expect(pages.unknownPages(in: source("// See `protocol.md` 2.5")).count == 1)
    }

    @Test("Broken code paths are reported")
    func brokenCodePathsAreReported() {
        let sources = [
            source("struct A {\n    func a() {}\n    // func b()\n}\n", path: "Sources/API/Apus/A.swift")
        ]
        let way = { (text: String) in
            WalkthroughReferences(page: self.source(text, path: "docs/internals/architecture.md")).violations(
                among: sources)
        }
        #expect(way("# A way\n\n1. `A.swift: a` does it. `A.swift` has it, `a: b` is none.\n").isEmpty)
        #expect(way("1. `A.swift: b` is a comment.\n2. `B.swift: a` is no file.\n").map(\.line) == [1, 2])
        let long = (1...9).map { "`A\($0).swift: a`" }.joined(separator: " ")
        #expect(way(long).count == 10)
    }
}
