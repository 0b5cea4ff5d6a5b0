import Apus
import ApusProtocol
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Convenience APIs")
struct ShorthandTests {
    @Test("A step's body can receive its attempt, and branches and loops can omit results and state")
    func workflowShorthandsRun() async throws {
        let effects = try await inAllModes(expecting: ["completed", #"["32 3"]"#]) { workflow, log in
            let key = try await workflow.step("charge") { attempt in
                log.record("charge")
                if attempt.number == 1 { throw Oops("again") }
                return attempt.idempotencyKey
            }
            try await workflow.forEach("letters", over: ["a", "b"]) { branch, letter in
                try await branch.step("send") { log.record(letter) }
            }
            let tries = try await workflow.loop("until-three") { loop in
                let count = try await loop.turn("count") { turn in
                    turn.state.count += 1
                    return turn.state.count
                }
                return count < 3 ? .again : .done(count)
            }
            try await workflow.turn("note") { $0.state.notes = ["\(key.count) \(tries)"] }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.notes()]
        }
        #expect(Set(effects.map(\.name)) == ["charge", "a", "b"])
    }

    @Test(
        "A date can be given as text or as a number with the marker",
        arguments: [
            "\"2026-07-01T09:00:00Z\"", "\"2026-07-01T11:00:00.000+02:00\"", "\"2026-07-01 09:00\"",
            "804589200E+000", "804589200.0E+000",
        ])
    func datesAcceptTextAndNumbers(text: String) throws {
        let date = try PayloadCoding.decodeInput(Date.self, from: Array(text.utf8))
        #expect(date.timeIntervalSince1970 == 1_782_896_400)
    }

    @Test("An invalid date causes an error that names the field and shows the format")
    func invalidDateNamesField() {
        let error = #expect(throws: ActorError.self) {
            try PayloadCoding.decodeInput([String: Date].self, from: Array(#"{"at":"tomorrow"}"#.utf8))
        }
        #expect(error?.message.contains("at") ?? false, "\(String(describing: error))")
        #expect(error?.message.contains("2026-07-01T09:00:00Z") ?? false, "\(String(describing: error))")
    }
}
