import ApusCluster
import ApusClusterCore
import ApusMesh
import ApusServer
import ApusTransport
import ArgumentParser

/// The settings of a node that takes part in a cluster.
struct ClusterOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--mesh", .address, variables: [.value("APUS_MESH")],
            help: """
                Run as a cluster member and listen for other nodes on HOST:PORT, where HOST is an IP \
                address. With an empty data directory, the node waits for `apus cluster init` or `apus \
                cluster join`.
                """
        ) { $0.node.cluster = ClusterConfiguration(mesh: $1.meshAddress) },
        Setting(
            "--advertise", .address, variables: [.value("APUS_ADVERTISE")], rules: [.usedWith("--mesh")],
            help: "The address that other nodes use to reach this node, if it differs from --mesh."
        ) { $0.node.cluster?.advertisedMesh = $1.meshAddress },
        Setting(
            "--dial-from", .text("address"), variables: [.value("APUS_DIAL_FROM")],
            rules: [.usedWith("--mesh")],
            help: """
                The local IP address for outgoing connections to other nodes, on a machine that has several.
                """
        ) { $0.node.cluster?.overrides.sourceAddress = $1 },
        Setting(
            "--advertise-clients", .clientURL, variables: [.value("APUS_ADVERTISE_CLIENTS")],
            rules: [.usedWith("--mesh")],
            help: """
                The address that clients use to reach this node, if it differs from --listen. Use \
                https://HOST:PORT for a TLS port.
                """
        ) { options, url in
            options.node.cluster?.advertisedClientAddress = MeshAddress(
                host: url.address.host, port: UInt16(url.address.port))
            options.node.cluster?.advertisesTLS = url.hasScheme ? url.address.isSecure : nil
        },
        Setting(
            "--zone", .text("zone"), variables: [.value("APUS_ZONE")], rules: [.usedWith("--mesh")],
            help: """
                The node's failure domain, such as a rack. Replicas of a partition are placed in different \
                zones.
                """
        ) { $0.node.cluster?.zone = $1 },
        // A new node that ignored this setting would accept writes as a separate single node.
        Setting(
            "--join", .clientURL, variables: [.value("APUS_JOIN")],
            rules: [.requiresAtFirstStart(["--mesh"]), .usedWith("--mesh"), .requires(["--token-file"])],
            help: """
                If the data directory is empty, join the cluster through the member with this client \
                address: HOST:PORT or https://HOST:PORT.
                """
        ) { $0.cluster.seed = $1.address },
        Setting(
            "--ca-file", .text("file"), variables: [.value("APUS_CA_FILE")],
            rules: [.usedByClientsOrWith("--mesh")],
            help: """
                A PEM file with the certificate authorities to trust when joining through an https URL, \
                instead of the system's.
                """
        ) { $0.node.cluster?.caFile = $1 },
        Setting(
            "--token-file", .text("file"), variables: [.value("APUS_TOKEN_FILE")],
            rules: [.usedWith("--mesh"), .requires(["--join"])],
            help: "The file that contains the join token for --join. The node waits until the file exists."
        ) { $0.cluster.tokenPath = $1 },
        Setting(
            "--journal-mib", .number("mib", in: 1...65_536), variables: [.value("APUS_JOURNAL_MIB")],
            rules: [.usedWith("--mesh")],
            help: """
                MiB of journal to retain for nodes that are offline (default: 64). A node that falls further \
                behind receives full snapshots.
                """
        ) { $0.node.cluster?.journalBytesMax = $1 << 20 },
        Setting(
            "--rebuild-delay-seconds", .seconds(in: 1...86_400),
            variables: [.value("APUS_REBUILD_DELAY_SECONDS")], rules: [.usedWith("--mesh")],
            help: """
                How long to wait for a node that is down before its replicas are rebuilt on other nodes \
                (default: 10). Use the same value on every node.
                """
        ) { $0.node.cluster?.overrides.rebuildDelay = $1 },
    ]

    private var seed: NodeAddress?
    private var tokenPath: String?

    func apply(to node: inout NodeConfiguration) throws {
        if let seed, let tokenPath {
            node.cluster?.join = UnattendedJoin(seed: seed.description, tokenFile: tokenPath)
        }
        if let problem = node.cluster?.validationError { throw ValidationError(problem) }
    }
}

/// The address of a client port, with an optional scheme.
struct ClientURL: Sendable {
    let address: NodeAddress
    let hasScheme: Bool

    init?(argument: String) {
        guard let address = NodeAddress(argument) else { return nil }
        self.address = address
        hasScheme = argument.contains("://")
    }
}

extension SettingFormat where Value == ClientURL {
    static var clientURL: Self {
        parsed("url", expected: "HOST:PORT or https://HOST:PORT") { ClientURL(argument: $0) }
    }
}
