import ApusBase
import ApusCrypto
import ApusProtocol

/// Generates and hashes bearer tokens.
package enum AccessToken {
    /// The minimum length of a token. A shorter token could be guessed.
    package static let charactersMin = 16
    static let charactersMax = VerifiedJWT.bytesMax

    /// Generates a token with 256 random bits.
    static func make() -> String {
        var random = SystemRandomNumberGenerator()
        return "apus_" + (0..<4).map { _ in (random.next() as UInt64).hexadecimal(digits: 16) }.joined()
    }

    /// Returns the token's SHA-256 digest, which is stored instead of the token.
    package static func digest(of token: some StringProtocol) -> [UInt8] {
        HashFunction.sha256.hash(Array(token.utf8))
    }
}

extension ConnectionID {
    /// Derives the ID from a hash of the session ID. Actors must not see the session ID itself, because it
    /// gives access to the session's stored replies.
    init(hashing session: SessionID) {
        let digest = AccessToken.digest(of: session.description)
        self.init(rawValue: digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }
}
