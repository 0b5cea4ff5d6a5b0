import ApusBase
import ApusProtocol
import NIOCore

extension AccessPolicy {
    /// Resolves the host of a client listener.
    /// - Throws: `SetupError` if the host is unknown, or if other machines could reach the address without a
    ///   setting that names their access (A236). Stored tokens are no such setting, because only an operator
    ///   token enables authentication.
    func listenerAddress(host: String, port: Int) throws(SetupError) -> SocketAddress {
        let address: SocketAddress
        do {
            // The resolver rejects a numeric IPv6 address on a machine whose network has only IPv4.
            let numeric: SocketAddress? = try? SocketAddress(ipAddress: host, port: port)
            address = try numeric ?? SocketAddress.makeAddressResolvingHost(host, port: port)
        } catch {
            throw SetupError("cannot listen on \(host):\(port): the host is unknown; choose another address")
        }
        guard address.isLocal || requiresTokens || trustsRemoteClients || acceptsAnonymousClients else {
            throw SetupError(
                """
                other machines can reach \(host), and authentication is disabled; require tokens with \
                --operator-token-file FILE or APUS_OPERATOR_TOKEN, or let anyone call and read all actors \
                with --anonymous or APUS_ANONYMOUS=1 (in an embedded node, set operatorToken or isAnonymous)
                """)
        }
        return address
    }
}

extension GatewayConfiguration {
    /// Throws if the access policy does not allow the plain-text or the TLS listener.
    ///
    /// Call it before you open the data directory, so that a rejected start cannot raise the format version.
    package func checkListeners(host: String, port: Int) throws(SetupError) {
        if tlsListener?.isOnlyPort != true { _ = try access.listenerAddress(host: host, port: port) }
        if let tlsListener { _ = try access.listenerAddress(host: tlsListener.host, port: tlsListener.port) }
    }
}

extension SocketAddress {
    /// Whether only this machine can use the address.
    var isLocal: Bool {
        switch self {
        case .unixDomainSocket: return true
        case .v4, .v6:
            guard let text = ipAddress?.lowercased() else { return false }
            return text == "::1" || text.hasPrefix("127.") || text.hasPrefix("::ffff:127.")
        }
    }
}
