import ApusBase

/// A new node's request to join. It contains no secret; an HMAC proves that the sender knows the join token.
package struct JoinRequest: Hashable, Sendable {
    package let tokenID: [UInt8]
    package let nonce: [UInt8]
    package let request: CertificateRequest
    /// The encoded `JoinDetails`, which the HMAC covers.
    package let details: [UInt8]
    let proof: [UInt8]

    package init(
        with token: JoinToken, key: PrivateKey, details: [UInt8] = []
    ) throws(CertificateError) {
        tokenID = token.id
        nonce = try Digest.randomBytes(32)
        request = try CertificateRequest(for: key)
        self.details = details
        proof = Self.proof(tokenID, nonce, request, details, key: token.memberKey)
    }

    /// Throws unless the HMAC proves that the sender knows the token.
    package func verify(memberKey: [UInt8]) throws(CertificateError) {
        guard Digest.isEqual(proof, Self.proof(tokenID, nonce, request, details, key: memberKey)) else {
            throw .badRequest
        }
    }

    private static func proof(
        _ tokenID: [UInt8], _ nonce: [UInt8], _ request: CertificateRequest, _ details: [UInt8],
        key: [UInt8]
    ) -> [UInt8] {
        var writer = ByteWriter()
        writer.string("apus join request 1")
        for part in [tokenID, nonce, request.der, details] { writer.blob(part) }
        return Digest.hmac(writer.bytes, key: key)
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(version: 1)
        for part in [tokenID, nonce, request.der, details, proof] { writer.blob(part) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = try ByteReader(versioned: bytes, "a join request", newest: 1)
        tokenID = try reader.blob()
        nonce = try reader.blob()
        request = CertificateRequest(der: try reader.blob())
        details = try reader.blob()
        proof = try reader.blob()
        try reader.finish()
    }
}

/// A member's response to a `JoinRequest`: the new certificate, and an HMAC that proves that the member has
/// the token's key.
package struct JoinResponse: Hashable, Sendable {
    package let certificate: [UInt8]
    package let authority: [UInt8]
    /// The encoded `AdmissionDetails`, which the HMAC covers. Trust them only after `credentials` has
    /// succeeded.
    package let details: [UInt8]
    let proof: [UInt8]

    /// Creates the response to `request`, which must have passed `JoinRequest.verify`.
    package init(
        _ certificate: Certificate, from authority: Certificate, to request: JoinRequest,
        details: [UInt8] = [], memberKey: [UInt8]
    ) {
        self.certificate = certificate.der
        self.authority = authority.der
        self.details = details
        proof = Self.proof(certificate.der, authority.der, details, request.nonce, key: memberKey)
    }

    /// Authenticates the response and returns the new node's credentials.
    package func credentials(
        for key: PrivateKey, request: JoinRequest, token: JoinToken
    ) throws(CertificateError) -> NodeCredentials {
        let expected = Self.proof(certificate, authority, details, request.nonce, key: token.memberKey)
        guard Digest.isEqual(proof, expected) else { throw .invalidJoinResponse }
        let authority = try Certificate(der: authority)
        guard Digest.isEqual(authority.fingerprint, token.authorityDigest) else { throw .invalidJoinResponse }
        let issued = try Certificate(der: certificate)
        try issued.check(issuedBy: authority, at: issued.notBefore)
        return try NodeCredentials(key: key, certificate: issued, authorities: [authority])
    }

    private static func proof(
        _ certificate: [UInt8], _ authority: [UInt8], _ details: [UInt8], _ nonce: [UInt8], key: [UInt8]
    ) -> [UInt8] {
        var writer = ByteWriter()
        writer.string("apus join answer 1")
        for part in [nonce, certificate, authority, details] { writer.blob(part) }
        return Digest.hmac(writer.bytes, key: key)
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(version: 1)
        for part in [certificate, authority, details, proof] { writer.blob(part) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = try ByteReader(versioned: bytes, "a join response", newest: 1)
        certificate = try reader.blob()
        authority = try reader.blob()
        details = try reader.blob()
        proof = try reader.blob()
        try reader.finish()
    }
}
