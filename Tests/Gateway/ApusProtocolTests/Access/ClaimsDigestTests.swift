import ApusBase
import ApusProtocol
import Testing

@Suite("The digest of claims") struct ClaimsDigestTests {
    private func digestInput(_ json: String) -> [UInt8] { Claims(subject: "ann", json: json).lastingBytes }

    @Test("The stored digest has a fixed input, without order and without the claims of one token")
    func digestIgnoresRenewal() {
        let golden = "01610131016203227822"
        #expect(digestInput(#"{"a":1,"b":"x"}"#).hex == golden)
        #expect(digestInput(#"{"exp":2,"b":"x","jti":"j", "a":1,"iat":1}"#).hex == golden)
    }

    @Test("A changed, added or removed claim changes the digest")
    func digestCoversOtherClaims() {
        let variants = [
            #"{"a":1}"#, #"{"a":"1"}"#, #"{"b":1}"#, #"{"a":1,"b":1}"#, #"{"a":{"exp":1}}"#, "{}",
        ]
        #expect(Set(variants.map(digestInput)).count == variants.count)
    }
}
