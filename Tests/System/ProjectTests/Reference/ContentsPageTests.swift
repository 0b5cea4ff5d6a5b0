import Testing

@Suite("The contents lists of the reference match its headings")
struct ContentsPageTests {
    @Test("Every long page has a current contents list")
    func everyLongPageHasCurrentContents() throws {
        let pages = try ReferencePage.all()
        #expect(pages.count > 10)
        for page in pages { try page.expectContents() }
    }

    @Test("The architecture page has a current contents list")
    func architecturePageHasCurrentContents() throws {
        try ReferencePage("../internals/architecture").expectContents()
    }

    @Test("A list has sections and subsections, but no title, deeper heading or comment in code")
    func listHasSectionsAndSubsections() {
        let page = """
            # Title
            ## The `authorize` method
            ```sh
            ## A comment
            ```
            ## Upgrades
            ### From 0.7
            #### Details
            ### Drain, then stop
            """
        #expect(
            PageContents(of: page).lines == [
                "- [The `authorize` method](#the-authorize-method)",
                "- [Upgrades](#upgrades): [From 0.7](#from-07) · [Drain, then stop](#drain-then-stop)",
            ])
    }

    @Test("A page needs a list from seven headings")
    func pageNeedsListFromSevenHeadings() {
        let page = "# Title\n## A\n### B\n## C\n## D\n## E\n## F\n"
        #expect(!PageContents(of: page).isRequired)
        #expect(PageContents(of: page + "### G\n").isRequired)
    }

    @Test("Headings with the same anchor are reported")
    func headingsWithSameAnchorAreReported() {
        let page = "## Swift\n### Errors\n## Python\n### errors\n"
        #expect(PageContents(of: page).ambiguousAnchors == ["errors"])
    }
}
