import NIOCore
import NIOSSL

/// Rejects a connection to a named host whose certificate is valid only for the host's IP address.
///
/// NIOSSL accepts a certificate that matches either the name or the peer's address, so an attacker who
/// controls DNS could use a certificate for their own address.
///
/// async-http-client does not pass the host name to its hooks. A shared connection pool therefore rejects
/// every certificate that lists an IP address. If such a certificate also lists the host name, the caller
/// uses a dedicated pool for that host.
package enum HostnameCheck: Hashable, Sendable {
    /// No check: the connection is plain HTTP, or goes directly to an IP address, which NIOSSL verifies.
    case unnecessary
    case anyHost
    case host(String)
    /// Replaces NIOSSL's hostname verification with a check for the given host name or IP address. NIOSSL
    /// cannot verify two cases: it rejects names with an underscore, and for an IP address behind a proxy it
    /// checks the proxy's address instead.
    case replacing(String)

    /// The error for a certificate that lists an IP address and could not be matched to the host name.
    package struct Failure: Error {
        let names: [String]

        package init(names: [String]) { self.names = names }

        package func covers(_ host: String) -> Bool {
            let host = host.hasSuffix(".") ? host.dropLast() : host[...]
            let parent = host.drop { $0 != "." }
            if names.contains(where: { $0 == host }) { return true }
            return !parent.isEmpty && names.contains { $0 == "*" + parent }
        }
    }

    /// Creates the check for TLS connections to one host.
    package init(exactly host: String) {
        let isAddress = (try? SocketAddress(ipAddress: host, port: 0)) != nil
        self = isAddress ? .unnecessary : .host(host.lowercased())
    }

    /// Checks a connection after its handshake and before its first request.
    package func verify(_ channel: any Channel) -> EventLoopFuture<Void> {
        guard self != .unnecessary else { return channel.eventLoop.makeSucceededVoidFuture() }
        return channel.nioSSL_peerCertificate().flatMapThrowing { certificate in
            let entries = certificate.map { Array($0._subjectAlternativeNames()) } ?? []
            let addresses = entries.filter { $0.nameType == .ipAddress }.compactMap {
                try? SocketAddress(packedIPAddress: ByteBuffer(bytes: $0.contents), port: 0)
            }
            let names = entries.filter { $0.nameType == .dnsName }
            let failure = Failure(
                names: names.map { String(decoding: $0.contents, as: UTF8.self).lowercased() })
            switch self {
            case .replacing(let host):
                let address = try? SocketAddress(ipAddress: host, port: 0)
                if address.map({ addresses.contains($0) }) ?? failure.covers(host) { return }
            case .host(let host) where failure.covers(host): return
            default: if addresses.isEmpty { return }
            }
            // Delay the close, so that the connection pool reports this failure instead of a closed
            // connection.
            channel.eventLoop.scheduleTask(in: .milliseconds(10)) { channel.close(promise: nil) }
            throw failure
        }
    }
}
