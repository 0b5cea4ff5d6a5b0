import ApusGateway
import ApusS3
import ApusServer
import Logging

/// The validated settings of a node.
///
/// Most settings write directly to `node`. A group keeps the values that it must combine, or that name files.
struct NodeOptions {
    /// The configuration, without the parts that `loadConfiguration` reads from files and servers.
    var node: NodeConfiguration = NodeConfiguration()
    var general: GeneralOptions = GeneralOptions()
    var tls: TLSOptions = TLSOptions()
    var access: AccessOptions = AccessOptions()
    var jwt: JWTOptions = JWTOptions()
    var cluster: ClusterOptions = ClusterOptions()
    var backup: BackupOptions
    var threads: ThreadOptions = ThreadOptions()
    var capacity: CapacityOptions = CapacityOptions()
    /// The messages about ignored input.
    var warnings: [String] = []

    init(_ arguments: [SettingArguments], storage: S3Options, environment: [String: String]) throws {
        backup = BackupOptions(storage: storage)
        node.ownsProcess = true
        node.sizeThreadPools()
        try MergedSettings(arguments, environment: environment).apply(to: &self)
        try general.apply(to: &node, tlsAddress: tls.address)
        try cluster.apply(to: &node)
        threads.apply(to: &node)
        capacity.apply(to: &node.settings)
        warnings += try backup.validate()
    }

    /// Logs the warnings, loads the certificate, tokens and keys, and returns the complete configuration.
    func loadConfiguration(logger: Logger) async throws -> NodeConfiguration {
        for warning in warnings { logger.warning("\(warning)") }
        var node = node
        node.backup = try backup.continuousBackup()
        node.gateway.tlsListener = try tls.listener(isOnlyPort: general.listener.address == nil)
        try access.apply(to: &node.gateway.access)
        try await node.gateway.access.accept(try jwt.issuers(), logger: logger)
        return node
    }
}
