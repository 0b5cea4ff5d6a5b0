import ApusActorCore
import ApusCrypto
import ApusProtocol

extension Claims {
    /// The hash that a connection stores. It resists collisions, because users can choose some claims.
    var digest: [UInt8] { HashFunction.sha256.hash(lastingBytes) }
}

extension ConnectionRecord {
    /// Whether a request of the connection's session may act as this connection. An open connection without
    /// a digest accepts any claims of its subject, until a resume stores their digest.
    func isUsable(with claims: Claims?) -> Bool {
        claimsDigest == nil || claimsDigest == claims?.digest
    }
}
