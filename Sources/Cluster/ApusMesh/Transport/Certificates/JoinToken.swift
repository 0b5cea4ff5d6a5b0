import ApusBase
import CApusOpenSSL

/// A secret with which a new node and the admitting member authenticate each other.
///
/// It consists of the fingerprint of the cluster's authority and 32 random bytes. The member stores its
/// expiry and use limit in `JoinTokenTable`.
package struct JoinToken: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    static let prefix = "apus-join-1-"

    let authorityDigest: [UInt8]
    let secret: [UInt8]

    /// Creates a random token for the authority's cluster.
    package init(for authority: Certificate) throws(CertificateError) {
        self.authorityDigest = authority.fingerprint
        secret = try Digest.randomBytes(32)
    }

    /// The token's text form, for the operator. It contains the secret.
    package var text: String { Self.prefix + (authorityDigest + secret).hex }

    package init(text: String) throws(CertificateError) {
        guard text.hasPrefix(Self.prefix) else { throw .badToken }
        let digits = text.utf8.dropFirst(Self.prefix.utf8.count).map {
            Character(UnicodeScalar($0)).hexDigitValue.map { UInt8($0) }
        }
        guard digits.count == 128, !digits.contains(nil) else { throw .badToken }
        let bytes = stride(from: 0, to: 128, by: 2).map { (digits[$0] ?? 0) << 4 | (digits[$0 + 1] ?? 0) }
        authorityDigest = Array(bytes[..<32])
        secret = Array(bytes[32...])
    }

    /// A public ID with which a member looks up the token. It does not reveal the secret.
    package var id: [UInt8] { Digest.sha256(Array("apus join id".utf8) + secret) }
    /// The HMAC key that is derived from the secret. Members store it instead of the token.
    package var memberKey: [UInt8] { Digest.hmac(Array("apus join key".utf8), key: secret) }

    package var description: String { "JoinToken(hidden)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
