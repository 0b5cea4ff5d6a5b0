import ApusModels
import ApusTesting
import Testing

@Suite("Tool calls of a scripted model")
struct ScriptedCallTests {
    @Test("Arguments can be literals or variables, and keep their order")
    func argumentsCanBeVariables() async throws {
        let cents: Int = 12_000
        let note: RawJSON = ["urgent": true]
        let literals: ScriptedModel.Reply = .call(
            "pay", ["to": "ada", "cents": 12_000, "note": ["urgent": true]])
        let variables: ScriptedModel.Reply = .call("pay", ["to": "ada", "cents": cents, "note": note])
        let response = try await ScriptedModel(literals + variables)
            .respond(to: ModelRequest(messages: [.user("pay")]))
        let expected: String = #"{"to":"ada","cents":12000,"note":{"urgent":true}}"#
        #expect(response.message.toolCalls.map(\.arguments) == [expected, expected])
    }
}
