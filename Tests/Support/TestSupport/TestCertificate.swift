import CApusOpenSSL
import Foundation

/// Temporary PEM files with a self-signed certificate and its key.
package struct TestCertificate: Sendable {
    private struct Failure: Error {}

    package let file = NSTemporaryDirectory() + "authority-\(UUID().uuidString).pem"
    package var keyFile: String { file + ".key" }

    /// Creates the files. `names` contains the subject alternative names, in OpenSSL's notation.
    package init(names: String = "IP:127.0.0.1") throws {
        guard let key = apus_generate_ed25519(), let certificate = X509_new() else { throw Failure() }
        defer {
            EVP_PKEY_free(key)
            X509_free(certificate)
        }
        X509_set_version(certificate, 2)
        ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1)
        X509_gmtime_adj(X509_getm_notBefore(certificate), -60)
        X509_gmtime_adj(X509_getm_notAfter(certificate), 30 * 86_400)
        X509_set_pubkey(certificate, key)
        let name = X509_get_subject_name(certificate)
        X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, "service", -1, -1, 0)
        X509_set_issuer_name(certificate, name)
        guard apus_add_extension(certificate, certificate, NID_subject_alt_name, names) == 1,
            X509_sign(certificate, key, nil) > 0, let bio = BIO_new_file(file, "w"),
            let keyBio = BIO_new_file(keyFile, "w")
        else { throw Failure() }
        PEM_write_bio_X509(bio, certificate)
        BIO_free(bio)
        PEM_write_bio_PrivateKey(keyBio, key, nil, nil, 0, nil, nil)
        BIO_free(keyBio)
    }

    /// Deletes the files.
    package func deleteFiles() {
        for path in [file, keyFile] { try? FileManager.default.removeItem(atPath: path) }
    }
}
