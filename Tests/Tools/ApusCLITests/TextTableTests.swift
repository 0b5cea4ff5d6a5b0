import Testing

@testable import ApusCLI

@Suite("Tables on a terminal")
struct TextTableTests {
    private static let table = {
        var table = TextTable([("ACTOR", .left), ("FOR", .right), ("WHY", .left), ("STATE", .left)])
        table.add(["order/a-very-long-key-of-an-order", "3 s", "waits for its payment", #"{"status":"new"}"#])
        table.add(["order/b", "12 s", "", ""])
        return table
    }()

    @Test("Lines fit the terminal, and the first column is never truncated", arguments: [60, 80, 100])
    func linesFitNarrowTerminal(columns: Int) {
        let lines = Self.table.lines(Style(usesColor: false, columns: columns))
        #expect(lines.allSatisfy { $0.count <= columns }, "\(lines)")
        #expect(lines[1].hasPrefix("order/a-very-long-key-of-an-order  "))
    }

    @Test("Nothing is truncated in a file or a wide terminal")
    func wideOutputIsNotTruncated() {
        let whole = Self.table.lines(.plain)
        #expect(whole == Self.table.lines(Style(usesColor: false, columns: 200)))
        #expect(whole[1].hasSuffix(#"waits for its payment  {"status":"new"}"#))
    }
}
