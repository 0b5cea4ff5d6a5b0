import ApusBase
import ApusProtocol
import Foundation
import Testing

@Suite("Outcomes of skipped commands") struct SkippedCommandTests {
    @Test(
        "Only the field marks a skipped command",
        arguments: [
            (#"{"changed":false,"detail":"other words","skipped":true}"#, true),
            (#"{"changed":false,"detail":"skipped: a","skipped":false}"#, false),
            (#"{"changed":false,"detail":"skipped: a"}"#, false),
            (#"{"changed":true,"detail":"skipped: a"}"#, false),
            (#"{"changed":false,"detail":"the actor is not parked"}"#, false),
        ])
    func fieldTakesPrecedence(json: String, isSkipped: Bool) throws {
        let outcome = try JSONDecoder().decode(SteeringOutcome.self, from: Data(json.utf8))
        #expect(outcome.isSkipped == isSkipped)
        #expect(SteeringOutcome(Payload(json)) == outcome)
    }

    @Test("Only a skipped command has the field, and its detail has a prefix")
    func onlySkippedCommandHasField() {
        let skipped = SteeringOutcome.skipped("a")
        #expect(skipped.document.text == #"{"changed":false,"detail":"skipped: a","skipped":true}"#)
        #expect(
            SteeringOutcome(changed: true, detail: "a").document.text == #"{"changed":true,"detail":"a"}"#)
    }
}
