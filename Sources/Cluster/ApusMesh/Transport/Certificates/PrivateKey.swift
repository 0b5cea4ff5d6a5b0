import CApusOpenSSL

/// A private key. Generated keys are Ed25519 (RFC 8410). Only `pem` exposes the key's bytes.
///
/// `@unchecked Sendable`: OpenSSL keys are immutable, and their reference counts are atomic.
package final class PrivateKey: @unchecked Sendable, CustomStringConvertible, CustomReflectable {
    let handle: OpaquePointer

    /// Generates a key.
    package init() throws(CertificateError) {
        guard let made = apus_generate_ed25519() else { throw .takeOpenSSLError("generating a key") }
        handle = made
    }

    /// Parses an unencrypted private key in PEM format.
    package init(pem: [UInt8]) throws(CertificateError) {
        guard let read = MemoryBIO.read(pem, { apus_read_private_key($0) }) else {
            ERR_clear_error()
            throw .unreadable(what: "the private key")
        }
        handle = read
    }

    deinit { EVP_PKEY_free(handle) }

    /// The unencrypted key in PEM format. Use it only to write the key file or to send the authority's key to
    /// a voter.
    var pem: [UInt8]? {
        MemoryBIO.collect { PEM_write_bio_PrivateKey($0, handle, nil, nil, 0, nil, nil) }
    }

    package var description: String { "PrivateKey(hidden)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
