import ApusBase
import ApusClusterCore
import CApusOpenSSL

/// A cluster's certificate authority. It is created at bootstrap, and only a member that holds it can admit
/// nodes.
package struct ClusterAuthority: Sendable {
    package let cluster: ClusterID
    package let certificate: Certificate
    let key: PrivateKey

    package static let validity = Duration.seconds(10 * 365 * 86_400)

    /// Creates an authority with a new key.
    package init(
        cluster: ClusterID, at now: Timestamp, validFor: Duration = validity
    ) throws(CertificateError) {
        try self.init(cluster: cluster, key: PrivateKey(), at: now, validFor: validFor)
    }

    /// Returns an authority with the same name and key and a later expiry.
    ///
    /// The old and new certificates validate the same node certificates, so members can switch one at a time.
    /// The start date does not advance, so other nodes accept the new certificate even if this node's clock
    /// is ahead.
    package func extended(at now: Timestamp) throws(CertificateError) -> ClusterAuthority {
        try ClusterAuthority(
            cluster: cluster, key: key, at: certificate.notBefore,
            validFor: now.since(certificate.notBefore) + Self.validity)
    }

    private init(
        cluster: ClusterID, key: PrivateKey, at now: Timestamp, validFor: Duration
    ) throws(CertificateError) {
        (self.cluster, self.key) = (cluster, key)
        let draft = try CertificateDraft(
            commonName: "apus cluster \(cluster)", issuerName: "apus cluster \(cluster)",
            publicKey: key.handle,
            from: now, validFor: validFor)
        // Forbid intermediate authorities.
        try draft.addExtension(NID_basic_constraints, "critical,CA:TRUE,pathlen:0", issuer: draft.handle)
        try draft.addExtension(NID_key_usage, "critical,keyCertSign,cRLSign", issuer: draft.handle)
        try draft.addExtension(NID_subject_key_identifier, "hash", issuer: draft.handle)
        certificate = try draft.sign(with: key)
    }

    /// Issues a certificate for `node` with the public key in `request`. Throws if the request's signature is
    /// invalid.
    ///
    /// If `validFor` is nil, the certificate expires when the authority's certificate does. This default is
    /// long because renewal requires the authority's key, and nodes with expired certificates cannot connect.
    package func issue(
        to node: NodeID, for request: CertificateRequest, at now: Timestamp, validFor: Duration? = nil
    ) throws(CertificateError) -> Certificate {
        let publicKey = try request.verifiedKey()
        defer { EVP_PKEY_free(publicKey) }
        let draft = try CertificateDraft(
            commonName: "apus node \(node.rawValue)", issuerName: "apus cluster \(cluster)",
            publicKey: publicKey, from: now, validFor: validFor ?? certificate.notAfter.since(now))
        let identity = CertificateIdentity(cluster: cluster, node: node)
        let issuer = certificate.withHandle { handle in
            handle.flatMap { X509_dup($0) }
        }
        defer { X509_free(issuer) }
        try draft.addExtension(NID_basic_constraints, "critical,CA:FALSE", issuer: issuer)
        try draft.addExtension(NID_key_usage, "critical,digitalSignature", issuer: issuer)
        try draft.addExtension(NID_ext_key_usage, "serverAuth,clientAuth", issuer: issuer)
        try draft.addExtension(NID_subject_alt_name, "critical,URI:\(identity.uri)", issuer: issuer)
        try draft.addExtension(NID_authority_key_identifier, "keyid:always", issuer: issuer)
        return try draft.sign(with: key)
    }

    /// Generates a key and issues its certificate locally.
    package func credentials(
        for node: NodeID, at now: Timestamp, validFor: Duration? = nil
    ) throws(CertificateError) -> NodeCredentials {
        let key = try PrivateKey()
        let issued = try issue(to: node, for: CertificateRequest(for: key), at: now, validFor: validFor)
        return try NodeCredentials(key: key, certificate: issued, authorities: [certificate])
    }

    // MARK: Files

    /// Writes `authority.key` (mode 600) and `authority.pem` into the directory.
    package func save(in directory: String) throws(CertificateError) {
        guard let secret = key.pem else { throw .takeOpenSSLError("writing the authority's key") }
        // Write the key last, because readers assume that the certificate exists if the key file does.
        try CredentialFile.replace(directory + "/authority.pem", with: certificate.pem, .open)
        try CredentialFile.replace(directory + "/authority.key", with: secret, .secret)
    }

    package init(cluster: ClusterID, directory: String) throws(CertificateError) {
        try self.init(
            cluster: cluster,
            key: PrivateKey(pem: CredentialFile.read(directory + "/authority.key", .secret)),
            certificate: Certificate(pem: CredentialFile.read(directory + "/authority.pem", .open)))
    }

    init(cluster: ClusterID, key: PrivateKey, certificate: Certificate) throws(CertificateError) {
        try key.check(belongsTo: certificate)
        (self.cluster, self.key, self.certificate) = (cluster, key, certificate)
    }
}
