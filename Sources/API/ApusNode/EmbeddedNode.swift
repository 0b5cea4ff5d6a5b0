import Apus
import ApusBase
import ApusGateway
import ApusRuntime
import ApusServer
import ApusTransport
import Logging
import ServiceLifecycle
import Synchronization

extension ApusNode {
    /// The settings of an embedded node.
    public struct Configuration: Sendable {
        /// The data directory, which is created if necessary.
        public var data: String
        /// The address to listen on. Beyond loopback, also set `operatorToken`, `isAnonymous` or `isOpen`.
        public var host: String
        /// The port to listen on, or 0 for any free port.
        public var port: Int
        /// PEM files with a certificate chain and its private key. If you set them, the port serves only TLS.
        public var tls: (certificate: String, key: String)?
        /// Overrides each kind's idle time before hibernation.
        public var idle: Duration?
        /// The origins of the web pages that may call the node, such as `https://shop.example`.
        public var allowedOrigins: [String] = []
        /// A token of at least 16 characters that has all permissions. Setting it enables authentication.
        public var operatorToken: String?
        /// Further tokens with all permissions, which you need while you replace `operatorToken`.
        public var additionalOperatorTokens: [String] = []
        /// The issuers whose JSON Web Tokens the node accepts. If you add an issuer, you must also set
        /// `operatorToken`.
        public var jwtIssuers: [JWTIssuer] = []
        /// Additional domain names to accept in the `Host` header when authentication is disabled.
        public var allowedHosts: [String] = []
        /// Whether other machines may call and read all actors when authentication is disabled.
        public var isAnonymous: Bool = false
        /// Whether to accept all requests from other machines, including operator requests, when
        /// authentication is disabled.
        public var isOpen = false
        /// Whether the node serves the inspector at `/`.
        public var servesInspector = true
        /// The kinds whose operations the node serves as MCP tools at `/mcp`. Use `*` for all kinds, or
        /// `KIND.OPERATION` for one operation. An agent's approval is served only if you name it this way.
        public var mcpKinds: [String] = []
        /// The OAuth scopes that MCP clients request from the identity provider when they sign in.
        public var mcpScopes: [String] = []
        /// The free disk space below which the node rejects new data. The default is a tenth of the disk, and
        /// at most 1 GiB.
        public var diskReserveBytes: Int?
        /// The number of steps that run at once; further steps wait. The default is 10,000, or fewer to fit
        /// `memoryBytesMax`.
        public var runningStepsMax: Int?
        /// The memory limit for the whole process. The node derives its other limits from this value, and
        /// rejects new actors when usage reaches 90% of it. If `nil`, the node does not monitor memory usage.
        public var memoryBytesMax: Int?
        /// The folder or `s3://BUCKET/PREFIX` to which the node backs up every change. The S3 settings come
        /// from the environment.
        public var backupLocation: String?
        /// A file with the key that encrypts the backup.
        public var backupKeyFile: String?
        /// How far back the backup can be restored.
        public var backupRetention: Duration = .seconds(7 * 86_400)
        /// The timelines of deployments that this one has replaced, whose backups then expire too.
        public var backupPredecessors: [String] = []
        /// The time that `stop` waits for pending requests.
        public var stopTimeout: Duration = .seconds(10)
        /// Whether a trap in an actor's code fails only that actor, instead of crashing the process.
        ///
        /// Trap handling installs process-wide handlers for SIGILL, SIGTRAP, SIGFPE, SIGABRT, SIGSEGV and
        /// SIGBUS, and exits the process if a trap leaves threads deadlocked. Turn it off to leave those
        /// signals to your own crash reporter. Handlers that another node of the process has installed stay
        /// in place.
        public var handlesTraps = true
        /// How often counters and gauges are reported to swift-metrics, if a backend is installed.
        public var metricsInterval: Duration = .seconds(10)
        /// Dimensions to add to all metrics in swift-metrics, to tell the nodes of one process apart.
        public var metricsDimensions: [String: String] = [:]
        /// The logger for the node's messages.
        public var logger = Logger(label: "apus")

        /// Creates a configuration for a node that stores its data in the directory `data`.
        public init(
            data: String = "./apus-data", host: String = "127.0.0.1", port: Int = 7420, idle: Duration? = nil
        ) {
            self.data = data
            self.host = host
            self.port = port
            self.idle = idle
        }
    }

    /// Starts a node inside this program, without reading arguments or handling SIGTERM and SIGINT.
    ///
    /// One process can run several nodes, each with its own data directory.
    ///
    /// ```swift
    /// let node = try await ApusNode.start(Shop(), .init(data: "./shop-data", port: 0))
    /// let client = try Client(Shop.self, node: node.address)
    /// …
    /// try await node.stop()
    /// ```
    /// - Throws: An error if the data directory, the port or the registry is unusable.
    public static func start(
        _ registry: some Registry, _ configuration: Configuration = .init()
    ) async throws -> EmbeddedNode {
        var node = NodeConfiguration(
            dataDirectory: configuration.data, host: configuration.host, port: configuration.port,
            stopTimeout: configuration.stopTimeout)
        node.sizeThreadPools()
        node.settings.idleOverride = configuration.idle
        node.settings.handlesTraps = configuration.handlesTraps
        node.settings.tunesAllocator = false
        if let bytes = configuration.memoryBytesMax { node.settings.fit(memoryBytes: bytes) }
        if let count = configuration.runningStepsMax { node.settings.runningStepsMax = count }
        node.gateway.access.acceptsAnonymousClients = configuration.isAnonymous
        node.gateway.access.trustsRemoteClients = configuration.isOpen
        for token in [configuration.operatorToken].compactMap({ $0 }) + configuration.additionalOperatorTokens
        {
            try node.gateway.access.require(operatorToken: token)
        }
        try await node.gateway.access.accept(configuration.jwtIssuers, logger: configuration.logger)
        for name in configuration.allowedHosts { node.gateway.access.hosts.allow(name) }
        node.diskReserveBytes = configuration.diskReserveBytes
        node.gateway.tlsListener = try configuration.tls.map {
            try .init(
                ListenAddress(host: configuration.host, port: configuration.port),
                certificate: $0.certificate,
                key: $0.key, isOnlyPort: true)
        }
        node.backup = try BackupOptions.continuousBackup(of: configuration)
        node.mcpKinds = configuration.mcpKinds
        node.mcpScopes = configuration.mcpScopes
        node.gateway.servesInspector = configuration.servesInspector
        node.gateway.origins = try BrowserOrigins(allowing: configuration.allowedOrigins)
        let metrics = MetricsReporter(dimensions: configuration.metricsDimensions)
        if let metrics {
            node.settings.latencyObserver = { metrics.observe($0, label: $1, micros: $2) }
            node.gateway.latencyObserver = node.settings.latencyObserver
        }
        let (failures, failure) = AsyncStream<any Error>.makeStream(bufferingPolicy: .bufferingOldest(1))
        let logger = configuration.logger.queued
        let running = try await Node.start(registry, configuration: node, logger: logger) {
            failure.yield($0)
        }
        let reporting = metrics.map {
            $0.poll(every: configuration.metricsInterval) { await running.metrics() }
        }
        return EmbeddedNode(
            running, host: configuration.host, failures: failures, failure: failure, reporting: reporting)
    }
}

/// A node that runs inside this program, standalone or in a `ServiceGroup`.
///
/// ```swift
/// let node = try await ApusNode.start(Shop(), .init(data: "./shop-data", port: 0))
/// let client = try Client(Shop.self, node: node.address)
/// try await client.cart("a").create()
/// await client.close()
/// try await node.stop()
/// ```
public final class EmbeddedNode: Service {
    /// The port that clients connect to.
    public var port: Int { node.port }
    /// The URL for clients, as `http://HOST:PORT` or `https://HOST:PORT`.
    public let address: String
    private let node: Node
    private let failures: AsyncStream<any Error>
    private let failureContinuation: AsyncStream<any Error>.Continuation
    private let metricsTask: Task<Void, Never>?
    private let stopTask = Mutex<Task<Void, any Error>?>(nil)

    fileprivate init(
        _ node: Node, host: String, failures: AsyncStream<any Error>,
        failure: AsyncStream<any Error>.Continuation, reporting: Task<Void, Never>?
    ) {
        self.node = node
        self.metricsTask = reporting
        self.failures = failures
        self.failureContinuation = failure
        address = NodeAddress(host: host, port: node.port, isSecure: node.securePort != nil).url
    }

    /// Serves until the service group shuts down, the task is cancelled or `stop` is called. Then stops
    /// gracefully.
    /// - Throws: An error if the disk can no longer be written. The node acknowledges nothing after that.
    public func run() async throws {
        try await withGracefulShutdownHandler {
            for await failure in failures {
                Task { try? await stop() }
                throw failure
            }
        } onGracefulShutdown: { [failureContinuation] in
            failureContinuation.finish()
        }
        try await stop()
    }

    /// Finishes pending requests, stops all actors and closes the data files. If the node is already
    /// stopping, waits until it has stopped.
    public func stop() async throws {
        let task = stopTask.withLock { stopping in
            let task =
                stopping
                ?? Task { [node, failureContinuation, metricsTask] in
                    defer { failureContinuation.finish() }
                    // Finish the final metrics report first, because a stopped node cannot provide metrics.
                    metricsTask?.cancel()
                    await metricsTask?.value
                    try await node.stop()
                }
            stopping = task
            return task
        }
        try await task.value
    }
}

extension BrowserOrigins {
    init(allowing texts: [String]) throws(SetupError) {
        self.init()
        for text in texts where !allow(text) {
            throw SetupError(
                "\"\(text)\" is not a valid origin; expected https://HOST, http://HOST:PORT or *")
        }
    }
}
