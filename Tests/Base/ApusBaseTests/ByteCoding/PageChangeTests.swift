import Testing

@testable import ApusBase

@Suite("Page changes")
struct PageChangeTests {
    private static let zeros = [UInt8](repeating: 0, count: PageDelta.pageBytes)

    @Test("A change reproduces the new page and is at most three bytes larger than a page")
    func changeReproducesNewPage() throws {
        var random = SplitMix64(seed: 5)
        for _ in 0..<200 {
            var old = Self.zeros
            if Bool.random(using: &random) {
                for index in old.indices { old[index] = UInt8.random(in: 0...3, using: &random) }
            }
            var new = old
            for _ in 0..<Int.random(in: 1...40, using: &random) {
                let start = Int.random(in: 0..<new.count, using: &random)
                let end = min(new.count, start + [1, 2, 9, 300, 4096].randomElement(using: &random)!)
                for index in start..<end { new[index] = UInt8.random(in: 0...255, using: &random) }
            }
            guard let change = PageChange(page: 2, from: old, to: new) else {
                #expect(old == new)
                continue
            }
            #expect(change.delta.bytes.count <= PageDelta.pageBytes + 3)
            #expect(try change.applied(to: old) == new)
            #expect(try PageDelta(decoding: change.delta.bytes) == change.delta)
            old[Int.random(in: 0..<old.count, using: &random)] ^= 1
            #expect(throws: PageChangeError.oldHashMismatch(2)) { try change.applied(to: old) }
        }
        #expect(PageChange(page: 1, from: Self.zeros, to: Self.zeros) == nil)
    }

    /// Page changes as encoded by format version 1. All later versions must be able to decode these bytes.
    private static let golden: [UInt8] = [
        0x01, 0x00, 0xAC, 0x02, 0x02, 0x01, 0xDB, 0xBB, 0xD8, 0x32, 0x6F, 0x9B, 0x86, 0xAC, 0xD9, 0x3E,
        0x35, 0xE2, 0x5B, 0x53, 0xBA, 0xA0, 0x0A, 0xAC, 0x02, 0x03, 0x01, 0x02, 0x03, 0xD0, 0x1D, 0x01,
        0x04, 0x02, 0xDB, 0xBB, 0xD8, 0x32, 0x6F, 0x9B, 0x86, 0xAC, 0xD9, 0x3E, 0x35, 0xE2, 0x5B, 0x53,
        0xBA, 0xA0, 0x0A, 0xAC, 0x02, 0x03, 0x01, 0x02, 0x03, 0xD0, 0x1D, 0x01, 0x04,
    ]

    @Test("The version 1 encoding is unchanged")
    func matchesGoldenBytes() throws {
        var page = Self.zeros
        page.replaceSubrange(300..<303, with: [1, 2, 3])
        page[4095] = 4
        let changes = try [1, 3].map { try #require(PageChange(page: $0, from: Self.zeros, to: page)) }
        let change = DatabaseChange(pagesBefore: 0, pagesAfter: 300, changes: changes)
        #expect(change.encoded() == Self.golden)
        var reader = ByteReader(Self.golden)
        #expect(try DatabaseChange(from: &reader) == change)
        try reader.finish()
    }

    @Test(
        "Malformed or out-of-bounds runs are rejected",
        arguments: [[0x80, 0x20, 1, 9], [0, 0], [1, 0x80, 0x20], [0xFF, 0x1F, 2, 1, 1], [0, 5, 1]])
    func malformedRunsAreRejected(bytes: [UInt8]) {
        #expect(throws: WireError.self) { try PageDelta(decoding: bytes) }
    }

    @Test("A corrupt change is distinguished from a corrupt page")
    func corruptChangeIsDetected() throws {
        var page = Self.zeros
        page[9] = 1
        let change = try #require(PageChange(page: 4, from: Self.zeros, to: page))
        let damaged = PageChange(
            page: 4, hashBefore: change.hashBefore, hashAfter: change.hashAfter,
            delta: try PageDelta(decoding: [9, 1, 2]))
        #expect(throws: PageChangeError.newHashMismatch(4)) { try damaged.applied(to: nil) }
    }
}
