import ApusBase
import Synchronization

/// Renews certificates, and copies the certificate authority between members. These methods block on disk
/// I/O.
extension MemberDirectory {
    /// Issues a renewed certificate for `node`. First renews the authority's own certificate if it is due.
    /// The caller must have authenticated `node` with its current certificate.
    ///
    /// - Returns: The node's and the authority's certificates, or nil if this node lacks the authority's key.
    package func renewCertificate(
        of node: NodeID, _ request: CertificateRequest, at now: Timestamp
    ) throws(CertificateError) -> (certificate: Certificate, authority: Certificate)? {
        try state.withLock { (state) throws(CertificateError) in
            guard var authority = state.authority else { return nil }
            if now >= authority.certificate.renewAt {
                authority = try authority.extended(at: now)
                try authority.save(in: MemberFiles(path).clusterPath)
                state.authority = authority
            }
            // Start the validity period at the authority's start date, so that it does not depend on this
            // node's clock.
            let issued = try authority.issue(to: node, for: request, at: authority.certificate.notBefore)
            return (issued, authority.certificate)
        }
    }

    /// The authority's secret key in PEM and its certificate in DER, or nil if this node lacks the key.
    package var exportedAuthority: (key: [UInt8], certificate: [UInt8])? {
        guard let authority, let key = authority.key.pem else { return nil }
        return (key, authority.certificate.der)
    }

    /// Stores another member's `exportedAuthority`, unless this node already has the key.
    package func importAuthority(key: [UInt8], certificate: [UInt8]) throws(CertificateError) {
        try state.withLock { (state) throws(CertificateError) in
            guard state.authority == nil, let membership = state.membership else { return }
            let authority = try ClusterAuthority(
                cluster: membership.cluster, key: PrivateKey(pem: key),
                certificate: Certificate(der: certificate))
            guard membership.credentials.certificate.isSigned(by: authority.certificate) else {
                throw .wrongAuthority
            }
            try authority.save(in: MemberFiles(path).clusterPath)
            state.authority = authority
        }
    }

    /// Saves renewed credentials to disk, and updates `membership`.
    package func replace(_ credentials: NodeCredentials) throws(CertificateError) {
        try state.withLock { (state) throws(CertificateError) in
            try credentials.save(in: MemberFiles(path).clusterPath)
            state.membership?.credentials = credentials
        }
    }
}
