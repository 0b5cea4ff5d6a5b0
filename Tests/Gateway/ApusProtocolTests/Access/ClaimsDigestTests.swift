import ApusBase
import ApusProtocol
import Testing

@Suite("The digest of claims") struct ClaimsDigestTests {
    private func digest(_ json: String) -> [UInt8] { Claims(subject: "ann", json: json).digest }

    @Test(
        "SHA-256 matches a reference on both sides of each padding boundary",
        arguments: [
            (0, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
            (3, "b361d0f9a938a2bb4fbdc9c21dc5a859788041b0040919d8a811c1888184f4df"),
            (55, "576a1bf8d4478657e6dc4af9398544765c2a92cde28478b019235cfed315fc09"),
            (56, "9b20501dfd1d99161c257950f3444f3e49230c351c5c8e0943ef369f85f5205d"),
            (63, "30b345906b493f06f69444b6521113511c242f30e29840462950035043682f1e"),
            (64, "d8bc63b4fc1156e5e7d95a418b9bf54cd3174bedbc2db40f74895349b229b3c0"),
            (1000, "89f4ff56a25dd1db06a4ce6033603775d705fb96f30f8693733fef602a1ca532"),
        ])
    func hashMatchesReference(count: Int, expected: String) {
        let bytes: [UInt8] = (0..<count).map { UInt8(truncatingIfNeeded: $0 * 7) }
        #expect(PortableSHA256.hash(bytes).hex == expected)
    }

    @Test("The stored digest has a fixed input, without order and without the claims of one token")
    func digestIgnoresRenewal() {
        let golden = "a1b047d3fdb401a8eb6b49c7a7b03ae9621f31b0524f8e8acaeb2ce0d9b40471"
        #expect(digest(#"{"a":1,"b":"x"}"#).hex == golden)
        #expect(digest(#"{"exp":2,"b":"x","jti":"j", "a":1,"iat":1}"#).hex == golden)
    }

    @Test("A changed, added or removed claim changes the digest")
    func digestCoversOtherClaims() {
        let variants = [
            #"{"a":1}"#, #"{"a":"1"}"#, #"{"b":1}"#, #"{"a":1,"b":1}"#, #"{"a":{"exp":1}}"#, "{}",
        ]
        #expect(Set(variants.map(digest)).count == variants.count)
    }
}
