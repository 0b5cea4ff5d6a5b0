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

    @Test(
        "A bare number is rejected as a client's date, but stays readable if it is stored",
        arguments: [
            "0", "-1.5", "804589200", "1798761600", "1798761600000", "1798761600000000000", "1.8e9", "1E+00",
        ])
    func bareNumberIsRejected(number: String) throws {
        let json = Array(#"{"due":\#(number)}"#.utf8)
        let error = #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput([String: Date].self, from: json)
        }
        #expect(error?.metadata["field"] == "due")
        #expect(error?.message.contains("2026-07-01T09:00:00Z") == true)
        #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput(Date?.self, from: Array(number.utf8))
        }

        let stored = try PayloadCoding.decode([String: Date].self, from: json)
        #expect(stored["due"]?.timeIntervalSinceReferenceDate == Double(number))
        #expect(try PayloadCoding.decodeInput([String: Date].self, from: json, origin: .stored) == stored)
        #expect(
            try PayloadCoding.decodeInput([String: Date].self, from: PayloadCoding.encode(stored)) == stored)
    }

    @Test("Every date that Swift encodes is accepted, also beside an equal number")
    func encodedDatesAreAccepted() throws {
        struct Entry: Codable, Equatable {
            let date: Date
            let seconds: Double
            var time: Timestamp = .distantFuture
        }
        let entries: [Entry] = [0, 1.5e-7, -978_307_200, 804_589_200.25, 915e9, 0x1p53, 1e20].map {
            Entry(date: Date(timeIntervalSinceReferenceDate: $0), seconds: $0)
        }
        #expect(try PayloadCoding.decodeInput([Entry].self, from: PayloadCoding.encode(entries)) == entries)
    }

    @Test(
        "A marker elsewhere in the value does not excuse a bare number",
        arguments: [#"{"a":5E+000,"due":5}"#, #"{"due":5,"5E+000":"2026-07-01"}"#])
    func markerAppliesToItsOwnNumber(json: String) {
        let error = #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput([String: Timestamp].self, from: Array(json.utf8))
        }
        #expect(error?.metadata["field"] == "due")
    }

    @Test("A decoder that catches errors does not hide a bare number")
    func tolerantDecoderIsChecked() {
        struct Tolerant: Decodable {
            let date: Date?
            init(from decoder: any Decoder) { date = try? decoder.singleValueContainer().decode(Date.self) }
        }
        #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput(Tolerant.self, from: Array("5".utf8))
        }
    }
}
