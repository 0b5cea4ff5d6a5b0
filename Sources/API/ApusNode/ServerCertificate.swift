#if TLS
import ApusBase
import ApusGateway
import Foundation
import Logging
import NIOCore
import NIOSSL
import NIOTLS
import Synchronization

/// The certificate that a node presents to clients, loaded from files that can be replaced at run time.
package final class ServerCertificate: ListenerCertificate {
    private struct LoadedCertificate {
        var context: NIOSSLContext
        var notBefore: Double
        var expiry: Double
        var stamps: [FileStamp?]
        /// The time at which to reload a certificate that was rejected because it was not valid yet.
        var retryAt: Double = .infinity
    }

    private let chainPath: String
    private let keyPath: String
    private let loadedCertificate: Mutex<LoadedCertificate>

    /// Loads a certificate and its private key.
    /// - Parameter chain: A PEM file with the certificate, followed by any intermediate certificates.
    /// - Parameter key: A PEM file with the unencrypted private key.
    package init(chain: String, key: String) throws(SetupError) {
        self.chainPath = chain
        self.keyPath = key
        loadedCertificate = Mutex(try Self.load(chain: chain, key: key))
    }

    package var expiry: Double { loadedCertificate.withLock { $0.expiry } }

    package func secure(_ channel: any Channel, within limit: Duration) throws {
        try channel.pipeline.syncOperations.addHandlers(
            NIOSSLServerHandler(context: loadedCertificate.withLock { $0.context }), HandshakeDeadline(limit))
    }

    package func renew(_ logger: Logger) { reloadIfChanged(logger, now: Double(time(nil))) }

    /// Reloads the files if they have changed. Keeps the previous certificate if the new files are unusable,
    /// expired or not valid yet. `now` is in seconds since 1970.
    package func reloadIfChanged(_ logger: Logger, now: Double) {
        let stamps = [FileStamp(chainPath), FileStamp(keyPath)]
        guard loadedCertificate.withLock({ $0.stamps != stamps || $0.retryAt <= now }) else { return }
        var retryAt = Double.infinity
        do throws(SetupError) {
            let new = try Self.load(chain: chainPath, key: keyPath)
            guard now <= new.expiry else {
                throw SetupError("the certificate in \(chainPath) has expired")
            }
            guard new.notBefore <= now else {
                retryAt = new.notBefore
                throw SetupError("the certificate in \(chainPath) is not valid yet")
            }
            loadedCertificate.withLock { $0 = new }
            logger.notice("loaded a new certificate from \(chainPath) for new connections")
        } catch {
            loadedCertificate.withLock {
                $0.stamps = stamps
                $0.retryAt = retryAt
            }
            logger.warning("\(error); continuing with the previous certificate")
        }
    }

    private static func load(chain: String, key: String) throws(SetupError) -> LoadedCertificate {
        let stamps = [FileStamp(chain), FileStamp(key)]
        func cause(_ path: String) -> String {
            access(path, R_OK) == 0 ? "" : ": \(String(cString: strerror(errno)))"
        }
        guard let certificates = try? NIOSSLCertificate.fromPEMFile(chain), let leaf = certificates.first
        else { throw SetupError("\(chain) contains no PEM certificate\(cause(chain))") }
        do {
            var configuration = TLSConfiguration.makeServerConfiguration(
                certificateChain: certificates.map { .certificate($0) },
                privateKey: .privateKey(try NIOSSLPrivateKey(file: key, format: .pem)))
            configuration.minimumTLSVersion = .tlsv12
            // Exclude NIOSSL's default CBC suites, and RSA key exchange, which has no forward secrecy.
            configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
            // Wait only briefly for `close_notify`, so that an unresponsive client cannot delay a shutdown.
            configuration.shutdownTimeout = .milliseconds(250)
            // Only the leaf and its issuer determine the expiry, because clients often replace the rest of
            // the chain with their own roots.
            let expiry = certificates.prefix(2).map(\.notValidAfter).min() ?? leaf.notValidAfter
            return LoadedCertificate(
                context: try NIOSSLContext(configuration: configuration),
                notBefore: Double(leaf.notValidBefore),
                expiry: Double(expiry),
                stamps: stamps)
        } catch {
            throw SetupError(
                "\(key) contains no unencrypted PEM private key that matches \(chain)"
                    + cause(key))
        }
    }
}

/// Closes a connection whose handshake takes too long.
private final class HandshakeDeadline: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let timeout: TimeAmount
    private var timer: Scheduled<Void>?

    init(_ limit: Duration) { self.timeout = TimeAmount(limit) }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel = context.channel
        timer = context.eventLoop.scheduleTask(in: timeout) { channel.close(promise: nil) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer.take()?.cancel() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted = event { timer.take()?.cancel() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Ignore a missing `close_notify`, so that a client that half-closes still gets its response. This is
        // safe because HTTP and WebSocket framing already detect truncation.
        if case NIOSSLError.uncleanShutdown = error { return }
        context.fireErrorCaught(error)
    }
}

/// A file's inode, size and modification time, for detecting changes.
private struct FileStamp: Equatable {
    private var statFields: [Int]

    init?(_ path: String) {
        var fileStatus = stat()
        guard stat(path, &fileStatus) == 0 else { return nil }
        #if canImport(Darwin)
        let time = fileStatus.st_mtimespec
        #else
        let time = fileStatus.st_mtim
        #endif
        statFields = [
            Int(truncatingIfNeeded: fileStatus.st_ino), Int(fileStatus.st_size), Int(time.tv_sec),
            Int(time.tv_nsec),
        ]
    }
}
#endif
