import ApusBase
import ApusClusterCore
import CApusOpenSSL

/// A node's TLS credentials: its key, its certificate and its trusted authorities. There are several
/// authorities only while one is being replaced.
package struct NodeCredentials: Sendable {
    package let certificate: Certificate
    package let authorities: [Certificate]
    package let identity: CertificateIdentity
    let key: PrivateKey

    package init(
        key: PrivateKey, certificate: Certificate, authorities: [Certificate]
    ) throws(CertificateError) {
        guard let identity = certificate.identity else { throw .noIdentity }
        try key.check(belongsTo: certificate)
        self.key = key
        self.certificate = certificate
        self.authorities = authorities
        self.identity = identity
    }

    /// The time at which the certificate is due for renewal.
    package var renewAt: Timestamp { certificate.renewAt }

    /// Validates a renewed node certificate and its authority's certificate, and returns the new credentials.
    ///
    /// - Throws: An error if either certificate is invalid at `now` or was not signed with a trusted
    ///   authority's key, or if the node's identity has changed.
    package func renewed(
        key: PrivateKey, certificate: Certificate, authority: Certificate, at now: Timestamp
    ) throws(CertificateError) -> NodeCredentials {
        guard authority.identity == nil, certificate.identity == identity, authority.isValid(at: now),
            authorities.contains(where: authority.isSigned)
        else { throw .wrongAuthority }
        try certificate.check(issuedBy: authority, at: now)
        let others = authorities.filter { !authority.isSigned(by: $0) }
        return try NodeCredentials(key: key, certificate: certificate, authorities: [authority] + others)
    }

    /// Returns an expiry warning for the operator, or nil if renewal is not due yet.
    package func expiryWarning(at now: Timestamp) -> String? {
        guard now >= renewAt else { return nil }
        let days = certificate.notAfter.since(now).components.seconds / 86_400
        let state =
            certificate.notAfter < now
            ? "has expired and other nodes reject it" : "expires in \(days) days"
        return """
            this node's certificate \(state); the node that holds the cluster's authority key renews \
            it and must be running before it expires
            """
    }

    // MARK: Files

    /// Writes `node.pem` (key and certificate, mode 600) and `cluster.pem` into the directory.
    package func save(in directory: String) throws(CertificateError) {
        guard let secret = key.pem else { throw .takeOpenSSLError("writing the node's key") }
        var bundle: [UInt8] = []
        for authority in authorities { bundle += try authority.pem }
        try CredentialFile.replace(directory + "/cluster.pem", with: bundle, .open)
        // The key and certificate share one file, so that they are replaced atomically.
        try CredentialFile.replace(directory + "/node.pem", with: secret + certificate.pem, .secret)
    }

    package init(directory: String) throws(CertificateError) {
        let own = try CredentialFile.read(directory + "/node.pem", .secret)
        let bundle = try CredentialFile.read(directory + "/cluster.pem", .open)
        var authorities: [Certificate] = []
        for pem in Self.certificates(in: bundle) { authorities.append(try Certificate(pem: pem)) }
        guard !authorities.isEmpty else { throw .unreadable(what: directory + "/cluster.pem") }
        try self.init(
            key: PrivateKey(pem: own), certificate: Certificate(pem: own), authorities: authorities)
    }

    /// Splits a certificate bundle into its PEM blocks.
    private static func certificates(in bundle: [UInt8]) -> [[UInt8]] {
        let end = "-----END CERTIFICATE-----"
        var blocks: [[UInt8]] = []
        var rest = String(decoding: bundle, as: UTF8.self)[...]
        while let range = rest.firstRange(of: end) {
            blocks.append(Array(rest[..<range.upperBound].utf8) + [UInt8(ascii: "\n")])
            rest = rest[range.upperBound...]
        }
        return blocks
    }
}

extension PrivateKey {
    func check(belongsTo certificate: Certificate) throws(CertificateError) {
        let isPair = certificate.withHandle { $0.map { X509_check_private_key($0, handle) == 1 } ?? false }
        ERR_clear_error()
        guard isPair else { throw .keyMismatch }
    }
}
