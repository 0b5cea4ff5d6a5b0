import Testing

@testable import ApusMesh

@Suite("Host names with several addresses")
struct AddressRotationTests {
    @Test("The address changes only after a failure")
    func addressChangesOnlyAfterFailure() {
        var turns = AddressRotation()
        let addresses = ["::1", "127.0.0.1"]
        #expect(turns.choose(addresses, of: "a") == "::1")
        turns.recordFailure("a")
        #expect(turns.choose(addresses, of: "a") == "127.0.0.1")
        #expect(turns.choose(addresses, of: "a") == "127.0.0.1")
        #expect(turns.choose(addresses, of: "b") == "::1")
        turns.recordFailure("a")
        #expect(turns.choose(addresses, of: "a") == "::1")
        #expect(turns.choose([String](), of: "a") == nil)
    }
}
