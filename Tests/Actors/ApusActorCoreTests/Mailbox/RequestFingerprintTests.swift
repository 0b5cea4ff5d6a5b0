import ApusActorCore
import ApusBase
import TestTiers
import Testing

@Suite struct RequestFingerprintTests {
    private func fingerprint(_ json: String, _ names: [String] = ["action", "add"]) -> RequestFingerprint {
        RequestFingerprint(names: names, json: Array(json.utf8), caller: "token shop")
    }

    @Test("Whitespace and member order are ignored")
    func whitespaceAndMemberOrderAreIgnored() {
        #expect(
            fingerprint(#"{"a":1,"b":{"c":[1,2],"d":"x, \"}"}}"#)
                == fingerprint("{ \"b\": {\"d\": \"x, \\\"}\", \"c\": [1, 2 ]},\n \"a\" : 1 }"))
    }

    @Test("Two numbers have the same fingerprint exactly if they have the same value")
    func numbersAreComparedByValue() {
        let groups: [[String]] = [
            ["19.9", "19.90", "1.99e1", "199E-1", #""19.90""#], ["100", "1e2", "100.0", #""1E+2""#],
            ["0", "0.00"], ["-19.9"], ["199"], ["7"], [#""007""#], ["9007199254740993"], ["9007199254740992"],
            [#"{"1":0}"#], [#"{"1.0":0}"#],
        ]
        let fingerprints: [Set<RequestFingerprint>] = groups.map { spellings in
            Set(
                spellings.map {
                    RequestFingerprint(names: [], json: Array($0.utf8), caller: nil, numbers: .byValue)
                })
        }
        #expect(fingerprints.allSatisfy { $0.count == 1 })
        #expect(Set(fingerprints).count == groups.count)
    }

    @Test("Different requests have different fingerprints")
    func differentRequestsDiffer() {
        let bodies = [
            "null", "1", "12", "\"1\"", "[]", "{}", "[[]]", "[1,2]", "[2,1]", "[12]", "[[1],2]", "[1,[2]]",
            #"{"a":1,"b":2}"#, #"{"a":2,"b":1}"#, #"{"a":"b"}"#, #"{"b":"a"}"#, #"["a","b"]"#, #""a b""#,
            #""ab""#, #"{"a":{"b":1},"c":{}}"#, #"{"a":{},"c":{"b":1}}"#, "\"caf\u{E9}\"", "\"cafe\u{301}\"",
            "]1", "\"\\",
        ]
        let names = [["a", "bc"], ["ab", "c"], ["bc", "a"]]
        let all = bodies.map { fingerprint($0) } + names.map { fingerprint("null", $0) }
        #expect(Set(all).count == all.count)
    }

    /// Fingerprints must not change between releases, or a retry after an upgrade would not match its stored
    /// request.
    @Test("An entry with a fingerprint has a stable encoding")
    func anEntryWithAFingerprintKeepsItsBytes() throws {
        let first = fingerprint(#"{"a":[1,"x"],"b":null}"#)
        let hashes: [UInt8] = [99, 245, 245, 240, 23, 124, 118, 123, 1, 112, 96, 10, 1, 142, 160, 194, 163]
        var core = DeduplicationCore()
        #expect(core.bind(.key("k"), to: first, at: 9) == [.put(id: [2, 107], [2, 9, 3] + hashes)])
        #expect(core.check(.key("k"), at: 0) == .new)
        #expect(core.record(.key("k"), .message(5), at: 9) == [.put(id: [2, 107], [2, 9, 1, 5] + hashes)])
        var restored = DeduplicationCore()
        try restored.restore(id: [2, 107], value: [2, 9, 1, 5] + hashes)
        #expect(restored.entry(for: .key("k")) == core.entry(for: .key("k")))
    }

    #if SYSTEM_TIER
    @Test("A large sweep is spread over records and spares keys that are used again", .systemTier)
    func aLargeSweepIsSpreadOverRecordsAndSparesKeysThatAreUsedAgain() {
        var core = DeduplicationCore()
        let keys = (1_000..<4_000).map { RequestIdentityID.key(String(repeating: "k", count: 200) + "\($0)") }
        for key in keys { _ = core.record(key, .destroyed, at: 1) }
        let later = 2 * DeduplicationCore.retentionMicros
        var batches = [core.sweep(later), core.record(keys[2_999], .message(1), at: later)]
        while core.isSweeping { batches.append(core.sweep(later)) }
        #expect(batches.allSatisfy { $0.count * 200 < DeduplicationCore.sweepBytesMax })
        #expect(keys.filter { core.check($0, at: 0) != .new } == [keys[2_999]])
    }
    #endif
}
