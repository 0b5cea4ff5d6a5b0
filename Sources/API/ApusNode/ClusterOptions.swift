import ApusClusterCore
import ApusMesh
import ApusServer
import ApusTransport
import ArgumentParser

/// The flags of a node that takes part in a cluster.
struct ClusterOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Run as a cluster member and listen for other nodes on HOST:PORT, where HOST is an IP address. \
            With an empty data directory, the node waits for `apus cluster init` or `apus cluster join`. \
            Environment: APUS_MESH.
            """, valueName: "host:port"))
    var mesh: ListenAddress?

    @Option(
        help: ArgumentHelp(
            """
            The address that other nodes use to reach this node, if it differs from --mesh. Environment: \
            APUS_ADVERTISE.
            """,
            valueName: "host:port"))
    var advertise: ListenAddress?

    @Option(
        help: ArgumentHelp(
            """
            The local IP address for outgoing connections to other nodes, on a machine that has several. \
            Environment: APUS_DIAL_FROM.
            """, valueName: "address"))
    var dialFrom: String?

    @Option(
        help: ArgumentHelp(
            """
            The address that clients use to reach this node, if it differs from --listen. Use \
            https://HOST:PORT for a TLS port. Environment: APUS_ADVERTISE_CLIENTS.
            """,
            valueName: "url"))
    var advertiseClients: ClientURL?

    @Option(
        help: """
            The node's failure domain, such as a rack. Replicas of a partition are placed in \
            different zones. Environment: APUS_ZONE.
            """)
    var zone: String?

    @Option(
        help: ArgumentHelp(
            """
            If the data directory is empty, join the cluster through the member with this client address: \
            HOST:PORT or https://HOST:PORT. Environment: APUS_JOIN.
            """, valueName: "url"))
    var join: ClientURL?

    @Option(
        help: ArgumentHelp(
            """
            A PEM file with the certificate authorities to trust when joining through an https URL, instead \
            of the system's. Environment: APUS_CA_FILE.
            """, valueName: "file"))
    var caFile: String?

    @Option(
        help: ArgumentHelp(
            """
            The file that contains the join token for --join. The node waits until the file exists. \
            Environment: APUS_TOKEN_FILE.
            """,
            valueName: "file"))
    var tokenFile: String?

    @Option(
        help: ArgumentHelp(
            """
            MiB of journal to retain for nodes that are offline (default: 64). A node that falls further \
            behind receives full snapshots. Environment: APUS_JOURNAL_MIB.
            """, valueName: "mib"))
    var journalMib: Int?

    @Option(
        help: ArgumentHelp(
            """
            How long to wait for a node that is down before its replicas are rebuilt on other nodes \
            (default: 10). Use the same value on every node. Environment: APUS_REBUILD_DELAY_SECONDS.
            """, valueName: "seconds"))
    var rebuildDelaySeconds: Int?

    func validate() throws {
        _ = try ServeCommand.value("APUS_REBUILD_DELAY_SECONDS", as: Int.self, expected: "a number")
        if let seconds = resolvedRebuildDelaySeconds, !(1...86_400).contains(seconds) {
            throw ValidationError("--rebuild-delay-seconds is \(seconds); expected 1 to 86400")
        }
        _ = try ServeCommand.value("APUS_JOURNAL_MIB", as: Int.self, expected: "a number")
        guard resolvedJournalMiB.map({ 1...65_536 ~= $0 }) ?? true else {
            throw ValidationError("--journal-mib must be between 1 and 65536")
        }
        for name in ["APUS_ADVERTISE_CLIENTS", "APUS_JOIN"] {
            _ = try ServeCommand.value(name, as: ClientURL.self, expected: "HOST:PORT or https://HOST:PORT")
        }
        for name in ["APUS_MESH", "APUS_ADVERTISE"] {
            _ = try ServeCommand.value(name, as: ListenAddress.self, expected: "HOST:PORT")
        }
        guard let configuration else {
            guard advertise == nil, dialFrom == nil, advertiseClients == nil, zone == nil, join == nil,
                tokenFile == nil, journalMib == nil, caFile == nil, rebuildDelaySeconds == nil
            else { throw ValidationError("cluster options require --mesh HOST:PORT") }
            return
        }
        guard (seed == nil) == (tokenPath == nil) else {
            throw ValidationError("--join and --token-file must be used together")
        }
        if let validationError = configuration.validationError { throw ValidationError(validationError) }
    }

    /// The cluster settings, or nil for a single node.
    var configuration: ClusterConfiguration? {
        guard let mesh = mesh ?? Self.parsed("APUS_MESH") else { return nil }
        var cluster = ClusterConfiguration(mesh: mesh.meshAddress)
        cluster.advertisedMesh = (advertise ?? Self.parsed("APUS_ADVERTISE"))?.meshAddress
        cluster.journalBytesMax = resolvedJournalMiB.map { $0 << 20 }
        cluster.rebuildDelay = resolvedRebuildDelaySeconds.map { .seconds($0) }
        cluster.sourceAddress = dialFrom ?? ServeCommand.environment("APUS_DIAL_FROM")
        let clients = advertiseClients ?? Self.parsed("APUS_ADVERTISE_CLIENTS")
        cluster.advertisedClientAddress = clients.map {
            MeshAddress(host: $0.address.host, port: UInt16($0.address.port))
        }
        cluster.advertisesTLS = clients.flatMap { $0.hasScheme ? $0.address.isSecure : nil }
        cluster.caFile = caFile ?? ServeCommand.environment("APUS_CA_FILE")
        cluster.zone = zone ?? ServeCommand.environment("APUS_ZONE") ?? ""
        if let seed, let tokenPath {
            cluster.join = UnattendedJoin(seed: seed.address.description, tokenFile: tokenPath)
        }
        return cluster
    }

    private var resolvedJournalMiB: Int? { journalMib ?? Self.parsed("APUS_JOURNAL_MIB") }

    private var resolvedRebuildDelaySeconds: Int? {
        rebuildDelaySeconds ?? Self.parsed("APUS_REBUILD_DELAY_SECONDS")
    }

    private var seed: ClientURL? { join ?? Self.parsed("APUS_JOIN") }
    private var tokenPath: String? { tokenFile ?? ServeCommand.environment("APUS_TOKEN_FILE") }

    private static func parsed<Value: ExpressibleByArgument>(_ name: String) -> Value? {
        ServeCommand.environment(name).flatMap { Value(argument: $0) }
    }
}

/// The address of a client port, with an optional scheme.
struct ClientURL: ExpressibleByArgument, Sendable {
    let address: NodeAddress
    let hasScheme: Bool

    init?(argument: String) {
        guard let address = NodeAddress(argument) else { return nil }
        self.address = address
        hasScheme = argument.contains("://")
    }
}
