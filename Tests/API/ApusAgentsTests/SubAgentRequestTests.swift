import Apus
import Testing

@testable import ApusAgents

@Suite("The encoding of sub-agent requests")
struct SubAgentRequestTests {
    @Test("A deadline keeps its released encoding as a poll")
    func deadlineKeepsEncoding() throws {
        let released = Array(#"{"poll":{"failures":0,"id":"deadline-7","stops":true}}"#.utf8)
        #expect(try PayloadCoding.encode(SubAgentRequest.deadline(exchange: 7)) == released)
        let decoded = try PayloadCoding.decode(SubAgentRequest.self, from: released)
        guard case .deadline(exchange: 7) = decoded else {
            Issue.record("decoded as \(decoded)")
            return
        }
    }

    @Test(
        "The other requests keep their released encodings",
        arguments: [
            #"{"poll":{"failures":2,"id":"deadline-x","stops":false}}"#,
            #"{"notify":{"failures":1,"id":"a"}}"#, #"{"status":{"caller":"c","id":"a","stops":true}}"#,
        ])
    func requestsKeepEncoding(json: String) throws {
        let request = try PayloadCoding.decode(SubAgentRequest.self, from: Array(json.utf8))
        #expect(try PayloadCoding.encode(request) == Array(json.utf8))
    }
}
