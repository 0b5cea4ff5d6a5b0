import Testing

@Suite("The guides describe today's product in short paragraphs")
struct GuideTests {
    private func guides() throws -> [SourceText] {
        let pages = try Repository.sources().filter { $0.folder == "docs" && $0.path.hasSuffix(".md") }
        return pages.filter { !$0.path.hasPrefix("docs/internals/") && !$0.path.hasPrefix("docs/reference/") }
    }

    @Test("Only the page about upgrades names a release or a format version")
    func onlyUpgradesNameReleases() throws {
        let pages = try guides().filter { $0.text.contains(/[Rr]elease 0\.\d|[Ff]ormat version \d/) }
        #expect(pages.map(\.path) == ["docs/operating/upgrades.md"])
    }

    @Test("No paragraph has more than 100 words")
    func paragraphsAreShort() throws {
        for page in try guides() {
            for line in page.lines where !line.hasPrefix("|") {
                #expect(line.split(separator: " ").count <= 100, "\(page.path): \(line.prefix(60))")
            }
        }
    }
}
