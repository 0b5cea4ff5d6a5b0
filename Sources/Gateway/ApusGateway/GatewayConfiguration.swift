import ApusProtocol
import ApusTracing
import NIOCore

/// The settings of a gateway. The defaults are suitable for production.
package struct GatewayConfiguration: Sendable {
    /// The number of event loop threads.
    package var threadCount = 1
    /// The number of processors that the process's cgroup and CPU affinity allow.
    package static var processorCount: Int { System.coreCount }
    /// The maximum number of client connections. The process's open file limit can lower it. Clients that
    /// connect beyond the limit receive a 503 response, except on the routes for probes and the cluster.
    package var connectionsMax = 20_000
    /// The length of the listen backlog.
    package var backlog: Int32 = 1024
    /// The maximum size of an action or creation input, in bytes.
    package var inputBytesMax = 4 << 20
    /// The maximum size of any other HTTP body, in bytes.
    package var bodyBytesMax = 1 << 20
    /// The memory for the buffered requests and responses of all clients, in bytes.
    package var bufferBytesMax: Int = 1 << 30
    /// The maximum size of a request line and its headers, in bytes.
    package var headBytesMax = 32 << 10
    /// The maximum number of header fields in a request.
    package var headerFieldsMax = 100
    /// How long a closing connection waits for the client to close its side.
    package var linger: Duration = .seconds(2)
    /// The resource limits of each WebSocket.
    package var session = SessionLimits()
    /// The connection timeouts.
    package var deadlines = ConnectionDeadlines.Settings()
    /// The web origins from which browsers may call the node.
    package var origins = BrowserOrigins()
    /// The authentication and rate limit settings.
    package var access = AccessPolicy()
    /// The audit log, or `nil` to disable auditing.
    package var audit: AuditTrail?
    /// Whether the inspector is served at `/`.
    package var servesInspector = true
    /// Generated documents, keyed by their paths under `/api/`.
    package var documents: [String: GatewayDocument] = [:]
    package var deployBaseline: (any DeployBaselineSource)?
    /// The decoders of stored states, by kind.
    package var stateReaders: [String: any StateReading] = [:]
    package var kindAliases: KindAliases = KindAliases()
    /// Returns the webhooks that are served under `/webhooks`. A test node replaces them on each deploy.
    package var webhooks: @Sendable () -> [WebhookRoute] = { [] }
    /// The server for `/mcp`, or `nil` if MCP is disabled.
    package var mcp: MCPServer?
    /// The tracer that was installed when the configuration was created; nil if there is none.
    package var tracer = TraceSpan.installedTracer
    /// Receives the duration of each request, on any thread.
    package var latencyObserver: LatencyMetric.Observer?
    /// The settings of the TLS port, or `nil` if the gateway does not serve TLS.
    package var tlsListener: SecureListener?
    /// The node name in the `welcome` frame, for display and logs.
    package var nodeName = "apus"

    package init() {}

    /// The address and certificate of the TLS port.
    package struct SecureListener: Sendable {
        package var host: String
        /// The port number, or 0 to use any free port.
        package var port: Int
        package var certificate: any ListenerCertificate
        /// Whether the gateway serves only TLS, without a plain-text port.
        package var isOnlyPort: Bool

        package init(host: String, port: Int, certificate: any ListenerCertificate, isOnlyPort: Bool = false)
        {
            self.host = host
            self.port = port
            self.certificate = certificate
            self.isOnlyPort = isOnlyPort
        }
    }
}
