import Foundation
import NIOSSL

extension TLSConfiguration {
    /// Returns the settings of every outgoing TLS connection.
    /// - Parameters:
    ///   - caFile: A PEM file with the only certificate authorities to trust.
    ///   - environment: Without `caFile`, `SSL_CERT_FILE` and `SSL_CERT_DIR` override the system's roots.
    package static func client(
        caFile: String? = nil, environment: [String: String] = ProcessInfo.processInfo.environment
    ) -> TLSConfiguration {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.minimumTLSVersion = .tlsv12
        // Add Ed25519 and P-521 to BoringSSL's defaults, because private certificate authorities use them.
        tls.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384,
            .rsaPssRsaeSha384, .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512, .rsaPkcs1Sha512,
            .ed25519,
        ]
        let file = caFile ?? environment["SSL_CERT_FILE"].flatMap { $0.isEmpty ? nil : $0 }
        if let file { tls.trustRoots = .file(file) }
        guard caFile == nil else { return tls }
        for directory in (environment["SSL_CERT_DIR"] ?? "").split(separator: ":") {
            // Skip the system directory if the system bundle, which has the same certificates, is already
            // loaded.
            let system = "/etc/ssl/certs"
            if directory == system, [nil, system + "/ca-certificates.crt"].contains(file) { continue }
            // NIOSSL cannot add a directory, so load its files. Like OpenSSL, read only hashed names such as
            // `5f3a9c01.0`.
            let names = (try? FileManager.default.contentsOfDirectory(atPath: String(directory))) ?? []
            let certificates = names.filter { $0.last?.isNumber == true }.flatMap {
                (try? NIOSSLCertificate.fromPEMFile("\(directory)/\($0)")) ?? []
            }
            tls.additionalTrustRoots.append(.certificates(certificates))
        }
        return tls
    }
}
