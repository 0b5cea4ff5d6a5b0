import ApusBase
import ApusProtocol
import Testing

@Suite("Checking encoder output") struct WrittenValueTests {
    private func errorReason(_ text: String, levels: Int) -> JSONError.Reason? {
        do throws(JSONError) {
            try JSONScanner.check(written: Array(text.utf8).span, levels: levels)
            return nil
        } catch { return error.reason }
    }

    @Test(
        "Brackets and NaN inside strings are accepted",
        arguments: [
            "1", "null", #""NaN""#, #"{"N":"[[[[","\\":"\"[[[N","a":[1,true]}"#, #"["\\\\",{"é":"N"}]"#,
            "[[],[],{},{}]",
        ])
    func validOutputIsAccepted(text: String) { #expect(errorReason(text, levels: 2) == nil) }

    @Test("NaN and excessive nesting are rejected")
    func invalidOutputIsRejected() {
        #expect(errorReason("NaN", levels: 2) == .syntax)
        #expect(errorReason(#"{"a":"\\","b":NaN}"#, levels: 2) == .syntax)
        #expect(errorReason("[[[]]]", levels: 2) == .tooDeep)
        #expect(errorReason(#"{"a":"]]","b":[{}]}"#, levels: 2) == .tooDeep)
    }

    @Test("A document stays valid if a stored value is invalid")
    func documentStaysValid() throws {
        let json = Payload.object([
            "no": JSONValue.encoded(Array(#"{"a":NaN}"#.utf8)), "absent": String?.none,
            "yes": JSONValue.encoded(Array(#"{"a":1}"#.utf8)),
        ])
        #expect(String(decoding: json.bytes, as: UTF8.self) == #"{"no":"{\"a\":NaN}","yes":{"a":1}}"#)
    }
}
