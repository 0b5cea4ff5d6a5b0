import Apus
import ApusTLS
import AsyncHTTPClient
import Foundation
import NIOCore
import NIOSSL

/// The proxy and TLS settings for outgoing requests, read from environment variables such as `https_proxy`.
struct ConnectionSettings: Sendable {
    private let environment: [String: String]
    private let tls: TLSConfiguration

    init(environment: [String: String]) {
        self.environment = environment.filter { !$0.value.isEmpty }
        tls = .client(environment: environment)
    }

    func configuration(proxy: HTTPClient.Configuration.Proxy?) -> HTTPClient.Configuration {
        var configuration = HTTPClient.Configuration(tlsConfiguration: tls)
        configuration.proxy = proxy
        configuration.redirectConfiguration = .disallow
        configuration.timeout.connect = .seconds(10)
        // Close idle connections before the server does, which is often after a minute or less.
        configuration.connectionPool.idleTimeout = .seconds(20)
        // Allow twice as many connections as concurrent requests, so that connections that are still closing
        // do not delay new requests.
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 2 * Admission.poolSize
        // Leave retries to the step's retry policy.
        configuration.connectionPool.retryConnectionEstablishment = false
        return configuration
    }

    /// Returns the proxy for a server, or `nil` for a direct connection.
    func proxy(for server: ServiceAddress.Server) throws(Unretryable) -> HTTPClient.Configuration.Proxy? {
        let names = [server.isSecure ? "https_proxy" : "http_proxy", "all_proxy"]
        guard let name = names.flatMap({ [$0, $0.uppercased()] }).first(where: { environment[$0] != nil }),
            let value = environment[name], !bypassesProxy(server)
        else { return nil }
        // The value can contain a password, so the error omits it.
        let invalid = Unretryable(
            "\(name) is not a valid proxy; expected http://[USER:PASSWORD@]HOST:PORT or socks5://HOST:PORT")
        guard let url = URLComponents(string: value.contains("://") ? value : "http://" + value),
            let host = url.host?.filter({ $0 != "[" && $0 != "]" }), !host.isEmpty,
            1...65_535 ~= url.port ?? 80
        else { throw invalid }
        switch (url.scheme?.lowercased(), url.user) {
        case ("http", let user):
            return .server(
                host: host, port: url.port ?? 80,
                authorization: user.map { .basic(username: $0, password: url.password ?? "") })
        case ("socks5", nil), ("socks5h", nil): return .socksServer(host: host, port: url.port ?? 1080)
        default: throw invalid
        }
    }

    private func bypassesProxy(_ server: ServiceAddress.Server) -> Bool {
        let list = "localhost,127.0.0.0/8,::1," + (environment["no_proxy"] ?? environment["NO_PROXY"] ?? "")
        return list.lowercased().split { $0 == "," || $0.isWhitespace }.contains { entry in
            if entry.contains("/") { return Self.network(entry, contains: server.host) }
            let domain = entry.drop { $0 == "*" || $0 == "." }
            return entry == "*"
                || [server.host, "\(server.host):\(server.port)", "[\(server.host)]"].contains {
                    $0 == domain || $0.hasSuffix("." + domain)
                }
        }
    }

    /// Whether the host is an IPv4 address in a network such as `10.0.0.0/8`.
    private static func network(_ network: Substring, contains host: String) -> Bool {
        func address(_ text: Substring) -> UInt32? {
            let parts = text.split(separator: ".", omittingEmptySubsequences: false)
            let bytes = parts.compactMap { UInt8($0) }
            return parts.count == 4 && bytes.count == 4 ? bytes.reduce(0) { $0 << 8 | UInt32($1) } : nil
        }
        let parts = network.split(separator: "/")
        guard parts.count == 2, let base = address(parts[0]), let bits = Int(parts[1]), 0...32 ~= bits,
            let host = address(host[...])
        else { return false }
        return (base ^ host) >> (32 - bits) == 0
    }
}
