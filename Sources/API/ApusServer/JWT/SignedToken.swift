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
            let header = try? Self.decodeBase64URL(parts[0]).map({ Payload($0) })?.allMembers(),
            let json = Self.decodeBase64URL(parts[1]), let claims = try? Payload(json).allMembers(),
            let signature = Self.decodeBase64URL(parts[2]), let algorithm = header["alg"]?.string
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

    static func decodeBase64URL(_ part: Substring.UTF8View) -> [UInt8]? {
        let standard = part.map { byte in
            byte == UInt8(ascii: "-")
                ? UInt8(ascii: "+") : byte == UInt8(ascii: "_") ? UInt8(ascii: "/") : byte
        }
        let padding = repeatElement(UInt8(ascii: "="), count: (4 - standard.count % 4) % 4)
        return Data(base64Encoded: Data(standard + padding)).map(Array.init)
    }
}

extension ActorError {
    static func invalidJWT(_ problem: String) -> ActorError {
        ActorError(.unauthenticated, "the JWT \(problem)")
    }
}
