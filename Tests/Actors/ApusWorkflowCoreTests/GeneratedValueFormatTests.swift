import ApusBase
import Testing

@testable import ApusWorkflowCore

@Suite("The encodings of history entry 20")
struct GeneratedValueFormatTests {
    private let path: HistoryPath = HistoryPath([.name("a")])

    /// Returns the bytes of an entry up to its generated values.
    private func header() -> [UInt8] {
        var writer = ByteWriter()
        path.write(to: &writer)
        return [20, 1] + writer.bytes + [9] + repeatElement(0, count: 8)
    }

    @Test("Generated values have their golden bytes, and must fit the path")
    func generatedValues() throws {
        let values = GeneratedValues(count: 3, earlierCount: 2, signature: 7)
        let entry = HistoryEntry(
            sequence: 1, path: path, recordedAt: 9, operation: .checkpoint,
            generatedValues: [GeneratedValues.Mark(depth: 1, values)])
        let rest: [UInt8] = [3, 2, 7, 0, 0, 0, 0, 0, 0, 0, 12]
        #expect(entry.encoded() == header() + [1, 1] + rest)
        #expect(try HistoryEntry.decode(entry.encoded()) == entry)
        #expect(throws: WireError.self) { try HistoryEntry.decode(header() + [1, 3] + rest) }
    }

    @Test("The signature of generated values hashes their golden bytes")
    func signature() {
        var counter = ValueCounter()
        var expected: UInt64 = 0
        let digest: [UInt8] = [5, 0, 0, 0, 0, 0, 0, 0]
        let forms: [(ValueCounter.Form, [UInt8])] = [
            (.uuid, [0]), (.fraction, [1]), (.integer, [2]),
        ]
        for (form, bytes) in forms {
            _ = counter.next(form, after: InputDigest(rawValue: 5))
            expected = XXH64.hash(digest + bytes, seed: expected)
        }
        #expect(counter.values == GeneratedValues(count: 3, signature: expected))
    }

    @Test("The random encodings of items follow the layout of version 12")
    func randomEncodings() throws {
        var items = FanOutItems([[0x31]])
        var entry = HistoryEntry(sequence: 1, path: path, recordedAt: 9, operation: .items(items))
        let body: [UInt8] = Array(entry.encoded().dropFirst(header().count))
        items.randomEncodings = [[0x31]]
        entry.operation = .items(items)
        let golden: [UInt8] = header() + [0] + body + [1, 1, 0x31]
        #expect(entry.encoded() == golden)
        #expect(try HistoryEntry.decode(golden) == entry)
    }
}
