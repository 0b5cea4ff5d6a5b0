import ApusGateway
import ApusRuntime
import ApusServer
import ArgumentParser

/// The flags that set a node's thread counts.
struct ThreadOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The number of threads that run actors (default: one per processor). Environment: APUS_SHARDS.",
            valueName: "number"))
    var shards: Int?

    @Option(
        help: ArgumentHelp(
            """
            The number of threads that serve clients (default: half the processors). Environment: \
            APUS_CLIENT_THREADS.
            """, valueName: "number"))
    var clientThreads: Int?

    @Flag(
        help: """
            On a single node, let threads sleep during each commit. This uses less CPU but adds latency. \
            Environment: APUS_NO_POLLING.
            """)
    var noPolling = false

    var allowsPolling: Bool { get throws { try !ServeCommand.flag(noPolling, "APUS_NO_POLLING") } }

    private static func number(_ flag: Int?, _ name: String) throws -> Int? {
        guard let number = try ServeCommand.number(flag, name) else { return nil }
        guard 1...256 ~= number else {
            throw ValidationError("the thread count must be between 1 and 256, not \(number)")
        }
        return number
    }

    func validate() throws {
        _ = try Self.number(shards, "APUS_SHARDS")
        _ = try Self.number(clientThreads, "APUS_CLIENT_THREADS")
    }

    func apply(to configuration: inout NodeConfiguration) throws {
        configuration.sizeThreadPools()
        configuration.settings.usesBusyPolling =
            try allowsPolling && configuration.cluster == nil
            && GatewayConfiguration.processorCount > 1
        if let shards = try Self.number(shards, "APUS_SHARDS") { configuration.settings.shards = shards }
        if let threads = try Self.number(clientThreads, "APUS_CLIENT_THREADS") {
            configuration.gateway.threadCount = threads
        }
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
