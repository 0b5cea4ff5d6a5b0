import ApusBase
import ApusProtocol
import Testing

@testable import ApusGateway

@Suite("Error metadata")
struct ErrorMetadataTests {
    @Test("The error for a JWT that grants nothing names its claims instead of a scope")
    func emptyClaimIsNamed() {
        let error = ActorError.outOfScope(.call, Caller(claims: Claims(subject: "ann"), scopes: []))
        #expect(error.typedCode == .forbidden)
        #expect(error.message.contains("apus.keys"))
        #expect(!error.requiresOnlyCallScope)
    }

    @Test("A missing call scope is recognized without the error's message")
    func missingScopeIsTyped() {
        let reader = Caller(scopes: .read)
        var error = ActorError.outOfScope(.call, reader)
        #expect(error.typedCode == .forbidden)
        #expect(error.metadata == ["requiredScopes": "call"])
        #expect(error.message == "the token lacks the required scope: call")
        error.message = "reworded"
        #expect(error.requiresOnlyCallScope)
        #expect(!ActorError.outOfScope([.read, .call], reader).requiresOnlyCallScope)
        #expect(!ActorError.outOfScope(.call, Caller(scopes: .call)).requiresOnlyCallScope)
    }

    @Test(
        "An import restarts only if the node expects the first chunk", arguments: [0, 4_096, nil] as [Int?])
    func expectedOffsetIsTyped(offset: Int?) {
        var cause = DatabaseError(.value, "reworded")
        cause.expectedChunkOffset = offset
        let error = ActorError(database: cause)
        #expect(error.typedCode == .databaseValue)
        #expect(error.requiresImportRestart == (offset == 0))
    }
}
