import Apus
import Testing

@testable import ApusAgents

@Suite("The stored message of a failed model attempt")
struct FailureMessageTests {
    @Test(
        "A message is stored as a string, and a schema mismatch survives that",
        arguments: [("the output is not a valid Plan: x", true), ("the response is empty", false)])
    func messageKeepsItsJSON(text: String, isSchemaMismatch: Bool) throws {
        let json = try PayloadCoding.encode(FailureMessage(text: text, isSchemaMismatch: isSchemaMismatch))
        #expect(json == Array("\"\(text)\"".utf8))
        let decoded = try PayloadCoding.decode(FailureMessage.self, from: json)
        #expect(decoded.text == text)
        #expect(decoded.isSchemaMismatch == isSchemaMismatch)
    }
}
