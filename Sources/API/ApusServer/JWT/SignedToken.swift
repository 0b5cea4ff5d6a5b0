import ApusBase
import ApusProtocol
import Foundation

/// A token in the JWS compact serialization (RFC 7515), before its signature is checked.
struct SignedToken {
    let algorithm: String
    let keyID: String?
    let claims: [String: Payload]
    let claimsJSON: [UInt8]
    let signedBytes: [UInt8]
    let signature: [UInt8]

    init(_ text: String) throws(ActorError) {
        guard text.utf8.count <= VerifiedJWT.bytesMax else {
            throw .invalidJWT("is longer than \(VerifiedJWT.bytesMax) bytes; remove some claims")
        }
        let parts = text.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3,
            let header = try? Base64.decodeAnyAlphabet(parts[0]).map({ Payload($0) })?.allMembers(),
            let json = Base64.decodeAnyAlphabet(parts[1]), let claims = try? Payload(json).allMembers(),
            let signature = Base64.decodeAnyAlphabet(parts[2]), let algorithm = header["alg"]?.string
        else { throw .invalidJWT("is malformed") }
        guard !header.has("crit") else { throw .invalidJWT("requires an unsupported extension (crit)") }
        // Reject other types, such as logout tokens, which are signed with the same keys (RFC 8725 section
        // 3.11).
        let type = (header.nonEmptyString("typ") ?? "jwt").lowercased().trimmingPrefix("application/")
        guard ["jwt", "at+jwt", "jose", "jws"].contains(type) else {
            throw .invalidJWT("has the type \"\(type.prefix(40))\"; use an access token or an ID token")
        }
        self.algorithm = SigningKey.canonical(algorithm)
        keyID = header.nonEmptyString("kid")
        self.claims = claims
        claimsJSON = json
        self.signature = signature
        signedBytes = Array(text.utf8[..<parts[1].endIndex])
    }
}

extension ActorError {
    static func invalidJWT(_ problem: String) -> ActorError {
        ActorError(.unauthenticated, "the JWT \(problem)")
    }
}
