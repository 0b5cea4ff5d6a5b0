import Testing

@testable import ApusCLI

@Suite("The output of tokens revoke") struct RevocationNoteTests {
    @Test("Every revocation names its delay, and that of a user also warns of resumed connections")
    func revocationNamesItsLimits() {
        let stored = TokensCommand.Revoke.notes(afterRevoking: "shop")
        #expect(stored.count == 1 && stored[0].contains("about another second"))
        let user = TokensCommand.Revoke.notes(afterRevoking: "jwt:alice")
        #expect(user.first == stored.first && user.last?.contains("turn.disconnect(.user(") == true)
    }
}
