import ApusBase
import Testing

@Suite("Value edits")
struct ValueEditTests {
    /// Generates realistic state JSON with some repeated content.
    private static func randomState(_ entries: Int, using random: inout SplitMix64) -> [UInt8] {
        let entries = (0..<entries).map { index in
            #"{"id":\#(index / 2 * 2),"name":"entry \#(UInt64.random(in: 0...999, using: &random))"}"#
        }
        return Array(
            #"{"count":\#(entries.count),"entries":[\#(entries.joined(separator: ","))],"z":1}"#.utf8)
    }

    @Test("An edit reproduces the new value after random insertions, deletions and moves")
    func editReproducesNewValue() throws {
        var random = SplitMix64(seed: 11)
        var edits = 0
        for round in 0..<300 {
            let old = Self.randomState(Int.random(in: 0...300, using: &random), using: &random)
            var new = old
            for _ in 0..<Int.random(in: 1...6, using: &random) {
                let start = Int.random(in: 0...new.count, using: &random)
                let end = min(new.count, start + [0, 1, 5, 40, 900].randomElement(using: &random)!)
                let source = Int.random(in: 0...old.count, using: &random)
                let differentValue = old[
                    source..<min(old.count, source + [0, 1, 7, 70].randomElement(using: &random)!)]
                new.replaceSubrange(start..<end, with: differentValue)
            }
            guard let edit = ValueEdit(from: old, to: new) else { continue }
            edits += 1
            #expect(edit.bytes.count <= new.count / 2)
            #expect(try ValueEdit(stored: edit.bytes).applied(to: old) == new, "round \(round)")
        }
        #expect(edits > 200)
    }

    @Test("An edit's size depends on the changed bytes, not on the size of the value")
    func editSizeDependsOnChangedBytes() throws {
        var random = SplitMix64(seed: 12)
        let old = Self.randomState(10_000, using: &random)
        #expect(old.count > 250_000)
        var new = old
        new[9] += 1
        #expect(try #require(ValueEdit(from: old, to: new)).bytes.count < 40)
        // The edit must stay small even though an insertion shifts all following bytes.
        new.insert(contentsOf: Array("17".utf8), at: old.count / 2)
        new.replaceSubrange(new.count - 3..<new.count, with: Array(":22}".utf8))
        let edit = try #require(ValueEdit(from: old, to: new))
        #expect(edit.bytes.count < 100)
        #expect(try edit.applied(to: old) == new)
        #expect(ValueEdit(from: old, to: Array(old.reversed())) == nil)
        // Uniform data has no unique blocks to match, so the edit must compare bytes at equal offsets.
        let field = [UInt8](repeating: 48, count: 50_000)
        var played = field
        for place in [3, 20_000, 49_000] { played[place] = 49 }
        #expect(try #require(ValueEdit(from: field, to: played)).bytes.count < 50)
    }

    @Test("An edit is rejected if it is truncated or applied to a different value")
    func editRejectsDifferentValue() throws {
        var random = SplitMix64(seed: 13)
        let old = Self.randomState(100, using: &random)
        var new = old
        new[9] += 1
        let edit = try #require(ValueEdit(from: old, to: new))
        let differentValue = Self.randomState(100, using: &random)
        #expect(throws: WireError.self) { try edit.applied(to: differentValue) }
        #expect(throws: WireError.self) { try edit.applied(to: []) }
        #expect(throws: WireError.self) { try ValueEdit(stored: edit.bytes.dropLast()).applied(to: old) }
    }

    @Test("The version 1 encoding is unchanged")
    func matchesGoldenBytes() throws {
        let old = [UInt8](repeating: 7, count: 60)
        let new = old[0..<20] + [1, 2] + old[23...]
        let golden: [UInt8] = [
            1, 0x77, 0x77, 0x9E, 0x2D, 0xB3, 0x22, 0x48, 0x89, 59, 0, 0, 20, 2, 1, 2, 3, 37,
        ]
        #expect(try #require(ValueEdit(from: old, to: Array(new))).bytes == golden)
        #expect(try ValueEdit(stored: golden).applied(to: old) == Array(new))
    }
}

extension ValueEdit {
    fileprivate init(stored bytes: ArraySlice<UInt8>) { self.init(stored: Array(bytes)) }
}
