import NIOHTTP1
import Synchronization

/// Sends requests to one node, without proxies or redirects.
///
/// By default, each request uses a new connection, so a failure to connect proves that the request was not
/// performed.
package struct HTTPCaller: Sendable {
    /// One dialer for each certificate authority file, so that a process creates each TLS context once.
    private static let dialers = Mutex<[String?: NodeDialer]>([:])

    private let address: NodeAddress
    private let token: String?
    private let caFile: String?
    private let bodyBytesMax: Int
    private let idleConnections: IdleConnections = IdleConnections()

    /// Creates a caller that authenticates with `token`, and rejects responses larger than `bodyBytesMax`.
    /// `caFile` is a PEM file of trusted certificate authorities, or `nil` to use the system's trust store.
    package init(
        _ address: NodeAddress, token: String? = nil, caFile: String? = nil, bodyBytesMax: Int = 256 << 20
    ) {
        self.address = address
        self.token = token
        self.caFile = caFile
        self.bodyBytesMax = bodyBytesMax
    }

    /// Creates a caller for a plain-text port.
    package init(host: String, port: Int, token: String? = nil, bodyBytesMax: Int = 256 << 20) {
        self.init(NodeAddress(host: host, port: port), token: token, bodyBytesMax: bodyBytesMax)
    }

    /// - Parameter reusesConnection: Pass true only for a request that is sent again after a lost connection,
    ///   because the node may have just closed the reused one.
    package func send(
        _ method: HTTPMethod, _ path: String, headers: [(String, String)] = [], body: [UInt8] = [],
        timeout: Duration = .seconds(10), reusesConnection: Bool = false
    ) async throws(HTTPFailure) -> HTTPReply {
        try await dialer.send(
            method, path, to: address, token: token, headers: headers, json: body,
            responseBytesMax: bodyBytesMax, timeout: timeout,
            reusing: reusesConnection ? idleConnections : nil)
    }

    private var dialer: NodeDialer {
        Self.dialers.withLock { dialers in
            let dialer = dialers[caFile] ?? NodeDialer(caFile: caFile)
            dialers[caFile] = dialer
            return dialer
        }
    }
}
