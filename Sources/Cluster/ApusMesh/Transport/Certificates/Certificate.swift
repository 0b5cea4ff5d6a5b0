import ApusBase
import ApusClusterCore
import CApusOpenSSL

/// A certificate of the cluster's authority or of one node.
package struct Certificate: Hashable, Sendable {
    /// The X.509 DER encoding.
    package let der: [UInt8]
    /// The SHA-256 of `der`.
    package let fingerprint: [UInt8]
    /// The identity in the subject alternative name `apus://<cluster>/<node>`, or nil for an authority.
    package let identity: CertificateIdentity?
    package let notBefore: Timestamp
    package let notAfter: Timestamp

    package init(der: [UInt8]) throws(CertificateError) {
        guard let handle = Self.parse(der) else { throw .unreadable(what: "the certificate") }
        defer { X509_free(handle) }
        self.der = der
        fingerprint = Digest.sha256(der)
        identity = Self.identity(of: handle)
        notBefore = Self.time(seconds: apus_not_before(handle))
        notAfter = Self.time(seconds: apus_not_after(handle))
    }

    package init(pem: [UInt8]) throws(CertificateError) {
        let handle = MemoryBIO.read(pem) { PEM_read_bio_X509($0, nil, nil, nil) }
        guard let handle else {
            ERR_clear_error()
            throw .unreadable(what: "the certificate")
        }
        defer { X509_free(handle) }
        try self.init(der: Self.bytes(of: handle))
    }

    package var pem: [UInt8] {
        get throws(CertificateError) {
            let text = withHandle { handle in MemoryBIO.collect { PEM_write_bio_X509($0, handle) } }
            guard let text else { throw .takeOpenSSLError("writing a certificate") }
            return text
        }
    }

    /// The SHA-256 of the public key, which stays the same when the certificate is renewed.
    package var publicKeyDigest: [UInt8] {
        var (digest, count) = ([UInt8](repeating: 0, count: 32), UInt32(0))
        _ = withHandle { X509_pubkey_digest($0, EVP_sha256(), &digest, &count) }
        return digest
    }

    package func isValid(at time: Timestamp) -> Bool { notBefore <= time && time <= notAfter }

    /// Throws unless this certificate is signed by `authority` and valid at `time`.
    package func check(issuedBy authority: Certificate, at time: Timestamp) throws(CertificateError) {
        guard isValid(at: time) else { throw .outsideValidity }
        guard isSigned(by: authority) else { throw .wrongAuthority }
    }

    /// The time at which the certificate should be renewed. This is when a third of its validity period
    /// remains, but at most `ClusterAuthority.validity / 3` before it expires.
    package var renewAt: Timestamp {
        let span = notAfter.since(notBefore)
        return notBefore + max(span * 2 / 3, span - ClusterAuthority.validity / 3)
    }

    /// Returns whether the issuer name and the signature match `authority`.
    package func isSigned(by authority: Certificate) -> Bool {
        let isSigned = withHandle { handle in
            authority.withHandle { issuer in
                X509_check_issued(issuer, handle) == X509_V_OK
                    && X509_verify(handle, X509_get0_pubkey(issuer)) == 1
            }
        }
        ERR_clear_error()
        return isSigned
    }

    /// Calls `body` with the parsed certificate. `der` is known to be valid, so the handle is nil only if an
    /// allocation fails.
    func withHandle<Value>(_ body: (OpaquePointer?) -> Value) -> Value {
        let handle = Self.parse(der)
        defer { X509_free(handle) }
        return body(handle)
    }

    private static func parse(_ der: [UInt8]) -> OpaquePointer? {
        der.withUnsafeBufferPointer { buffer in
            var start = buffer.baseAddress
            let end = start.map { $0 + buffer.count }
            guard let handle = d2i_X509(nil, &start, buffer.count) else {
                ERR_clear_error()
                return nil
            }
            if start == end { return handle }
            X509_free(handle)
            return nil
        }
    }

    static func bytes(of handle: OpaquePointer) -> [UInt8] {
        var start: UnsafeMutablePointer<UInt8>?
        let count = i2d_X509(handle, &start)
        defer { CRYPTO_free(start, nil, 0) }
        return Array(UnsafeBufferPointer(start: start, count: max(0, Int(count))))
    }

    static func identity(of handle: OpaquePointer) -> CertificateIdentity? {
        var text = [CChar](repeating: 0, count: 128)
        let length = apus_only_uri(handle, &text, Int32(text.count))
        guard length > 0 else { return nil }
        return CertificateIdentity(
            uri: String(decoding: text[..<Int(length)].map { UInt8(bitPattern: $0) }, as: UTF8.self))
    }

    /// Returns the identity in the TLS peer's certificate.
    static func identity(ofPeerIn session: TLSSession) -> CertificateIdentity? {
        let peer = SSL_get1_peer_certificate(session.handle)
        defer { X509_free(peer) }
        return peer.flatMap { identity(of: $0) }
    }

    private static func time(seconds: Int64) -> Timestamp {
        Timestamp(rawValue: UInt64(clamping: seconds) * 1_000_000)
    }
}

extension CertificateIdentity {
    static let scheme = "apus://"

    /// The identity as it is stored in a certificate: `apus://<cluster>/<node>`.
    var uri: String { "\(Self.scheme)\(cluster)/\(node.rawValue)" }

    init?(uri: String) {
        guard uri.hasPrefix(Self.scheme) else { return nil }
        let parts = uri.dropFirst(Self.scheme.count).split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let cluster = ClusterID(String(parts[0])), let node = UInt64(parts[1]),
            node != 0
        else { return nil }
        self.init(cluster: cluster, node: NodeID(rawValue: node))
        // Accept only the canonical form, without uppercase letters or leading zeros.
        guard self.uri == uri else { return nil }
    }
}
