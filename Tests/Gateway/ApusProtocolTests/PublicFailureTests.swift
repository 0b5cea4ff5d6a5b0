import ApusBase
import ApusProtocol
import Testing

@Suite("Errors for callers without the read scope")
struct PublicFailureTests {
    @Test("A command keeps its type and hides its reason", arguments: RollbackCommand.allCases)
    func commandHidesReason(command: RollbackCommand) {
        let failure = PublicFailure(type: command.rawValue, message: "fraud", code: nil)
        #expect(failure.type == command.rawValue)
        #expect(!failure.message.contains("fraud"))
    }

    @Test("The code decides whether a message is public, and the text only if an older node sends none")
    func codeDecides() {
        let text: String = "declined: the status is run_failed: try later"
        #expect(PublicFailure(type: "ActorError", message: text, code: "declined").message == text)
        #expect(PublicFailure(type: "ActorError", message: "key", code: "run_failed").type == "InternalError")
        #expect(PublicFailure(type: "ActorError", message: text, code: nil).type == "InternalError")
    }
}
