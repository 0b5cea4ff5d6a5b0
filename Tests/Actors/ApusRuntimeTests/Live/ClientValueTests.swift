import Apus
import ApusProtocol
import Foundation
import Testing

@Suite("Dates and numbers from clients")
struct ClientValueTests {
    @Test(
        "A date returns as the text that the client sent",
        arguments: [
            "2026-12-31T23:59:59.999999Z", "2026-07-01T09:00:00.000001Z", "2001-01-01T00:00:00.000015Z",
            "2000-12-31T23:59:59.999999Z", "9999-12-31T23:59:59.999999Z", "9999-12-31T23:59:59.123Z",
            "0001-01-01T00:00:00Z",
        ])
    func dateReturnsUnchanged(text: String) throws {
        let json = "\"\(text)\""
        let date = try PayloadCoding.decodeInput(Date.self, from: Array(json.utf8))
        let stored = try PayloadCoding.encode(date)
        #expect(String(decoding: DateMarker.asText(stored), as: UTF8.self) == json)
        #expect(try PayloadCoding.decode(Date.self, from: stored) == date)
    }

    @Test("Unix milliseconds are rejected as input, but stored and marked dates stay readable")
    func unixMillisecondsAreRejected() throws {
        let json = Array(#"{"due":1798761600000}"#.utf8)
        let error = #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput([String: Date].self, from: json)
        }
        #expect(error?.metadata["field"] == "due")
        #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput(Date.self, from: Array("1798761600000".utf8))
        }
        let stored = try PayloadCoding.decode([String: Date].self, from: json)
        let marked = try PayloadCoding.encode(stored)
        #expect(try PayloadCoding.decodeInput([String: Date].self, from: marked) == stored)
    }
}
