import ApusGateway
import ApusRuntime
import ApusServer

/// The settings for a node's threads.
struct ThreadOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--shards", .number("number", in: 1...256), variables: [.value("APUS_SHARDS")],
            help: "The number of threads that run actors (default: one per processor)."
        ) { $0.node.settings.shards = $1 },
        Setting(
            "--client-threads", .number("number", in: 1...256), variables: [.value("APUS_CLIENT_THREADS")],
            help: "The number of threads that serve clients (default: half the processors)."
        ) { $0.node.gateway.threadCount = $1 },
        Setting(
            "--no-polling", .toggle, variables: [.value("APUS_NO_POLLING")],
            help: """
                On a single node, let threads sleep during each commit. This uses less CPU but adds latency.
                """
        ) { options, _ in options.threads.allowsPolling = false },
    ]

    private var allowsPolling: Bool = true

    func apply(to node: inout NodeConfiguration) {
        node.settings.usesBusyPolling =
            allowsPolling && node.cluster == nil && GatewayConfiguration.processorCount > 1
    }
}

extension NodeConfiguration {
    /// Sizes the thread pools for the available processors. There are at least two shards, so that slow user
    /// code on one shard does not delay all actors.
    mutating func sizeThreadPools() {
        let processors = GatewayConfiguration.processorCount
        settings.shards = min(16, max(2, processors))
        gateway.threadCount = min(8, max(1, processors / 2))
    }
}
