import Apus
import ApusHTTP
import Foundation
import Testing

@Suite("Dates in HTTP calls")
struct DateTests {
    private struct Shipment: Codable { var due: Date }
    private let sampleDate = Date(timeIntervalSince1970: 1_782_896_400)

    private func decodeDueDate(_ json: String) throws -> Date {
        try HTTPAnswer(status: 200, body: Array(#"{"due":\#(json)}"#.utf8)).json(Shipment.self).due
    }

    @Test("A date is sent as RFC 3339 text")
    func dateIsSentAsText() throws {
        let call = try HTTPCall("POST", "http://service.invalid", json: Shipment(due: sampleDate))
        #expect(String(decoding: call.body, as: UTF8.self) == #"{"due":"2026-07-01T09:00:00Z"}"#)
    }

    @Test("A date is read from text or from a Unix time, and anything else is an error")
    func dateIsReadFromTextOrUnixTime() throws {
        for json in ["1782896400", "1782896400.0", "1782896400000", #""2026-07-01T11:00:00+02:00""#] {
            #expect(try decodeDueDate(json) == sampleDate, "\(json)")
        }
        for json in ["1782896400000000", #""soon""#, "true"] {
            #expect(throws: Unretryable.self, "\(json)") { try decodeDueDate(json) }
        }
    }

    @Test("Retry-After is read as seconds and in all three date formats")
    func parsesRetryAfterFormats() {
        let cases: [(String, Duration?)] = [
            ("60", .seconds(60)), ("Wed, 01 Jul 2026 09:01:00 GMT", .seconds(60)),
            ("Wednesday, 01-Jul-26 09:01:00 GMT", .seconds(60)), ("Wed Jul  1 09:01:00 2026", .seconds(60)),
            ("Tue, 30 Jun 2026 09:00:00 GMT", .zero), ("99999999999999999999", .seconds(3_600)), ("-1", nil),
            ("nan", nil), ("Wed, 31 Jun 2026 09:01:00 GMT", nil), ("", nil),
        ]
        for (value, expected) in cases {
            let headers = [("date", "Wed, 01 Jul 2026 09:00:00 GMT"), ("retry-after", value)]
            #expect(HTTPAnswer(status: 429, headers: headers).retryAfter == expected, "\(value)")
        }
    }
}
