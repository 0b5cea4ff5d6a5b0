import ApusBase
import ApusProtocol
import Foundation
import Testing

@Suite("Outcomes of skipped commands") struct SkippedCommandTests {
    @Test(
        "The field marks a skipped command, and the text does only for older nodes",
        arguments: [
            (#"{"changed":false,"detail":"other words","skipped":true}"#, true),
            (#"{"changed":false,"detail":"skipped: a","skipped":false}"#, false),
            (#"{"changed":false,"detail":"skipped: a"}"#, true),
            (#"{"changed":true,"detail":"skipped: a"}"#, false),
            (#"{"changed":false,"detail":"the actor is not parked"}"#, false),
        ])
    func fieldTakesPrecedence(json: String, isSkipped: Bool) throws {
        let outcome = try JSONDecoder().decode(SteeringOutcome.self, from: Data(json.utf8))
        #expect(outcome.isSkipped == isSkipped)
        #expect(SteeringOutcome(Payload(json)) == outcome)
    }

    @Test("Only a skipped command has the field, and it keeps the prefix that older clients read")
    func encodingServesOlderClients() {
        let skipped = SteeringOutcome.skipped("a")
        #expect(skipped.document.text == #"{"changed":false,"detail":"skipped: a","skipped":true}"#)
        #expect(skipped == SteeringOutcome(changed: false, detail: "skipped: a"))
        #expect(
            SteeringOutcome(changed: true, detail: "a").document.text == #"{"changed":true,"detail":"a"}"#)
    }
}
