import CApusOpenSSL
import ClientProtocol
import Logging
import Synchronization
import TLSChannel
import TLSStream

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#else
import Darwin
#endif

/// The certificate by which a node proves to clients who it is, from files that somebody renews.
public final class ServerCertificate: Sendable {
    private struct Live {
        var context: ServerContext
        var stamps: [FileStamp?]
    }

    private let chain: String
    private let key: String
    private let live: Mutex<Live>

    /// - Parameters:
    ///   - chain: a PEM file with the certificate, and behind it those that lead to its authority.
    ///   - key: a PEM file with its private key, without a password.
    /// - Throws: `UnusableCertificate`.
    public init(chain: String, key: String) throws(UnusableCertificate) {
        self.chain = chain
        self.key = key
        let stamps = [FileStamp(chain), FileStamp(key)]
        live = Mutex(Live(context: try ServerContext(chain: chain, key: key), stamps: stamps))
    }

    var figures: [NodeFigure] {
        live.withLock { $0.context.expiry }.map { [.certificateExpiry("clients", $0)] } ?? []
    }

    func session() -> TLSSession? { live.withLock { $0.context }.session() }

    /// Reads the files again if they have changed. New connections get what they have now; what cannot be
    /// used leaves the old certificate in service.
    package func renew(_ logger: Logger) {
        let stamps = [FileStamp(chain), FileStamp(key)]
        guard live.withLock({ $0.stamps }) != stamps else { return }
        do throws(UnusableCertificate) {
            let context = try ServerContext(chain: chain, key: key)
            live.withLock { $0 = Live(context: context, stamps: stamps) }
            logger.notice("loaded a new certificate from \(chain) for new connections")
        } catch {
            live.withLock { $0.stamps = stamps }
            logger.warning("\(error); continuing with the previous certificate")
        }
    }
}

/// The files of a certificate do not make one.
public struct UnusableCertificate: Error, Hashable, Sendable, CustomStringConvertible {
    public var description: String
}

/// What tells that a file was written or replaced.
private struct FileStamp: Equatable {
    private var numbers: [Int]

    init?(_ path: String) {
        var facts = stat()
        guard stat(path, &facts) == 0 else { return nil }
        #if canImport(Darwin)
        let time = facts.st_mtimespec
        #else
        let time = facts.st_mtim
        #endif
        numbers = [
            Int(truncatingIfNeeded: facts.st_ino), Int(facts.st_size), Int(time.tv_sec), Int(time.tv_nsec),
        ]
    }
}

/// Sound to share: OpenSSL counts references to a context under locks of its own, and nothing changes it
/// after `init`.
private final class ServerContext: @unchecked Sendable {
    private let handle: OpaquePointer

    init(chain: String, key: String) throws(UnusableCertificate) {
        ERR_clear_error()
        guard let handle = SSL_CTX_new(TLS_server_method()), apus_no_older_tls12(handle) == 1 else {
            throw UnusableCertificate(description: "cannot initialize TLS")
        }
        self.handle = handle
        apus_release_buffers(handle)
        // A password would be asked for at a terminal that nobody looks at.
        SSL_CTX_set_default_passwd_cb(handle) { _, _, _, _ in 0 }
        guard SSL_CTX_use_certificate_chain_file(handle, chain) == 1 else {
            throw UnusableCertificate(description: "\(chain) contains no PEM certificate: \(TLSFault.reason)")
        }
        // The first call compares keys of one type only.
        guard SSL_CTX_use_PrivateKey_file(handle, key, SSL_FILETYPE_PEM) == 1,
            SSL_CTX_check_private_key(handle) == 1
        else {
            throw UnusableCertificate(
                description: "\(key) contains no unencrypted PEM private key that matches \(chain): "
                    + TLSFault.reason)
        }
    }

    deinit { SSL_CTX_free(handle) }

    /// When the certificate ends, in seconds since 1970.
    var expiry: Double? {
        guard let certificate = SSL_CTX_get0_certificate(handle) else { return nil }
        var (time, days, seconds) = (tm(), Int32(0), Int32(0))
        guard let end = X509_get0_notAfter(certificate), ASN1_TIME_to_tm(end, &time) == 1,
            ASN1_TIME_diff(&days, &seconds, nil, end) == 1
        else { return nil }
        return Double(timegm(&time))
    }

    func session() -> TLSSession? { TLSSession(handle, isDialler: false) }
}
