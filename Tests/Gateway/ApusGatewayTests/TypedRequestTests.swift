import ApusProtocol
import Foundation
import TestSupport
import Testing

@Suite("Handwritten requests")
struct TypedRequestTests {
    @Test("Byte-order marks and trailing line breaks are accepted")
    func byteOrderMarkIsAccepted() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let text = #"{"n":"ü"}"#
            let bodies: [[UInt8]] = [
                Array(text.utf8), [0xEF, 0xBB, 0xBF] + Array(text.utf8), Array("\(text)\r\n".utf8),
            ]
            for body in bodies {
                let head =
                    "POST /actors/counter/a/actions/echo/ HTTP/1.1\r\nhost: t\r\n"
                    + "content-type: application/x-www-form-urlencoded\r\n"
                    + "content-length: \(body.count)\r\n\r\n"
                try await http.send(Array(head.utf8) + body)
                #expect(try await http.takeResponse().body == #"{"output":\#(text)}"#)
            }
        }
    }

    @Test(
        "The error for a body in another encoding names UTF-8",
        arguments: [String.Encoding.utf16, .utf16LittleEndian, .utf16BigEndian, .isoLatin1],
        [#"{"n":"ü"}"#, #""ü""#])
    func otherEncodingIsRejected(encoding: String.Encoding, text: String) async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let body = [UInt8](try #require(text.data(using: encoding)))
            let head: String =
                "POST /actors/counter/a/actions/echo HTTP/1.1\r\nhost: t\r\n"
                + "content-length: \(body.count)\r\n\r\n"
            try await http.send(Array(head.utf8) + body)
            let response = try await http.takeResponse()
            #expect(response.status == 400)
            #expect(response.body.contains("encode the JSON as UTF-8"))
        }
    }

    @Test(
        "Common mistakes get specific error messages",
        arguments: [
            ("/actors/counter/a/actions/echo", "amount=4", "found form data"),
            ("/actors/counter/a/actions/echo", "{'a':1}", "double quotes"),
            ("/actors/counter/a/queues/requests", #"{"body":1,"delay":5}"#, #"did you mean \"delayMs\""#),
            ("/actors/counter/a/queues/requests", #"{"Body":1}"#, #"did you mean \"body\""#),
            ("/actors/counter/a/queues/requests", #"{"body":1,}"#, "trailing comma"),
            ("/actors/counter/a/actions/incremnet", "1", #"did you mean \"increment\""#),
            ("/actors/Counter/a/actions/echo", "1", #"did you mean \"counter\""#),
        ])
    func commonMistakesAreExplained(path: String, body: String, sentence: String) async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let answer = try await http.request("POST", path, body)
            #expect([400, 404].contains(answer.status))
            #expect(answer.body.contains(sentence), "\(answer.body)")
            // An unknown JSON member is ignored if it does not look like a misspelling.
            let other = #"{"body":1,"trace":"x"}"#
            #expect(try await http.request("POST", "/actors/counter/a/queues/requests", other).status == 200)
        }
    }

    @Test("A multipart form is rejected with advice to send JSON")
    func multipartFormIsRejected() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            try await http.send(
                "POST /actors/counter/a/actions/echo HTTP/1.1\r\nhost: t\r\ncontent-length: 3\r\n"
                    + "content-type: multipart/form-data; boundary=x\r\n\r\n--x")
            #expect(try await http.takeResponse().body.contains("curl --json"))
        }
    }

    @Test("`null` means no input, and a trailing slash matters only in keys")
    func nullMeansNoInput() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            _ = try await http.request("PUT", "/actors/counter/a", " null ")
            guard case .getOrCreate(input: nil)? = running.service.requests.first?.operation else {
                Issue.record("`null` was taken for an input")
                return
            }
            #expect(try await http.request("GET", "/status/").status == 200)
            let missing = try await http.request("GET", "/actors/counter/b/")
            #expect(missing.body.contains("the last part of its key is empty"))
        }
    }

    @Test("Dates from actors are formatted as text over HTTP")
    func datesAreFormattedAsText() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let answer = try await http.request(
                "POST", "/actors/counter/a/actions/echo", "[804592800.5E+000]")
            #expect(answer.body == #"{"output":["2026-07-01T10:00:00.500Z"]}"#)
        }
    }
}
