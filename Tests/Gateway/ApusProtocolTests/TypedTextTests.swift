import ApusBase
import ApusProtocol
import Testing

@Suite("Human-readable input and output")
struct TypedTextTests {
    @Test(
        "Marked dates become text, and other values are unchanged",
        arguments: [
            (#"804592800E+000"#, #""2026-07-01T10:00:00Z""#),
            (#"{"at":804592800.25E+000,"n":1}"#, #"{"at":"2026-07-01T10:00:00.250Z","n":1}"#),
            (#"[0.0E+000, -978307200.0E+000]"#, #"["2001-01-01T00:00:00Z", "1970-01-01T00:00:00Z"]"#),
            (#"["12.0E+000","\"12.0E+000"]"#, #"["12.0E+000","\"12.0E+000"]"#),
            (#"[12.0E+0001,1E+00,1.5e3]"#, #"[12.0E+0001,1E+00,1.5e3]"#),
            // RFC 3339 cannot represent the year 30000.
            (#"[915000000000.0E+000]"#, #"[915000000000.0E+000]"#),
            (#"{"a":{"b":[1.5E+000]},"c":"ü"}"#, #"{"a":{"b":["2001-01-01T00:00:01.500Z"]},"c":"ü"}"#),
        ])
    func markedDatesBecomeText(json: String, text: String) {
        #expect(String(decoding: DateMarker.asText(Array(json.utf8)), as: UTF8.self) == text)
    }

    @Test(
        "A suggestion is made for a misspelled name, but not for an unrelated one",
        arguments: [
            ("Order", ["order", "cart"], "order"), ("ordr", ["order", "cart"], "order"),
            ("dedup_key", ["dedupKey", "delayMs"], "dedupKey"),
            ("incremnet", ["increment", "get"], "increment"),
            ("a", ["b"], nil), ("get", ["set"], nil), ("cart", ["order"], nil), ("", ["order"], nil),
        ] as [(String, [String], String?)])
    func misspelledNameGetsSuggestion(name: String, known: [String], meant: String?) {
        #expect(Spelling.nearest(to: name, among: known) == meant)
    }

    @Test("A file is UTF-8, or UTF-16 with a byte-order mark")
    func filesAreDecoded() {
        let text = #"{"name":"Ü 🙂"}"#
        let units = Array(text.utf16)
        let little = units.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        let big = units.flatMap { [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)] }
        let forms = [
            Array(text.utf8), [0xEF, 0xBB, 0xBF] + Array(text.utf8), [0xFF, 0xFE] + little,
            [0xFE, 0xFF] + big,
        ]
        for form in forms {
            #expect(UserText.decode(form)?.utf8.elementsEqual(text.utf8) == true)
            #expect(UserText.decodeRepairing(form)?.utf8.elementsEqual(text.utf8) == true)
        }
        for other in [little, big, [0x31, 0], [0xFF, 0xFE, 0x00, 0xD8]] {
            #expect(UserText.decode(other) == nil)
            #expect(UserText.decodeRepairing(other) == nil)
        }
        #expect(UserText.decode([0x61, 0xFC]) == nil)
        #expect(UserText.decodeRepairing([0x61, 0xFC]) == "a\u{FFFD}")
        #expect(UserText.decode([]) == "")
    }

    @Test(
        "Errors explain common JSON mistakes",
        arguments: [
            (#"{"a":1,}"#, "remove the trailing comma"), (#"[1, 2, ]"#, "trailing comma"),
            ("{'a':1}", "enclosed in double quotes"), ("{a:1}", "enclosed in double quotes"),
            ("amount=4&b=5", "found form data"), ("{} // no", "followed by extra data"),
            ("1\02\0", "encode the JSON as UTF-8"),
        ])
    func commonMistakesAreExplained(json: String, hint: String) {
        do throws(JSONError) {
            _ = try JSONSlice.payload(checking: Array(json.utf8).span)
            Issue.record("\(json) is not JSON")
        } catch {
            let text = UserJSON.explain(error, in: Array(json.utf8))
            #expect(text.contains(hint), "\(text)")
        }
    }
}
