import Apus
import ApusBackup
import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusGateway
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging

/// The startup settings of a node.
package struct NodeConfiguration: Sendable {
    /// The data directory, which is created if necessary.
    package var dataDirectory: String
    /// The address on which to listen for clients.
    package var host: String
    /// The client port, or 0 for any free port.
    package var port: Int
    package var settings: HostSettings
    package var gateway: GatewayConfiguration
    /// How long a graceful stop waits for pending requests.
    package var stopTimeout: Duration
    /// The cluster settings, or nil for a single node.
    package var cluster: ClusterConfiguration?
    /// The highest format version to which the node automatically upgrades its data. Set an older version to
    /// allow rolling back to an older release.
    package var formatVersion = FormatVersion.current
    /// The free disk space below which the node rejects new data; nil for the default.
    package var diskReserveBytes: Int?
    /// The number of partitions of a single node that has no data yet; nil for the default.
    package var partitionCount: Int?
    /// The continuous backup, if the node has one.
    package var backup: ContinuousBackup.Settings?
    /// The kinds and operations that the node serves as MCP tools at `/mcp`. See `MCPSelection`.
    package var mcpKinds: [String] = []
    /// The OAuth scopes that MCP clients request when they sign in.
    package var mcpScopes: [String] = []
    /// Whether the process runs nothing but this node.
    package var ownsProcess: Bool = false
    /// Whether a single node checks its stored actors against the program before it serves them.
    package var checksStoredActors: Bool = false
    /// The clock of actors and their timers. Tests replace it to control time.
    package var clock: any HostClock = SystemClock()

    package init(
        dataDirectory: String = "./apus-data", host: String = "127.0.0.1", port: Int = 7420,
        settings: HostSettings = HostSettings(), gateway: GatewayConfiguration = GatewayConfiguration(),
        stopTimeout: Duration = .seconds(10), cluster: ClusterConfiguration? = nil
    ) {
        self.dataDirectory = dataDirectory
        self.host = host
        self.port = port
        self.settings = settings
        self.gateway = gateway
        self.stopTimeout = stopTimeout
        self.cluster = cluster
    }
}

extension NodeConfiguration {
    func withMCPTools(of kinds: [any ActorKindDefinition], in registry: some Registry) async throws -> Self {
        var configuration = self
        configuration.gateway.mcp = try await MCPCatalogue.server(for: mcpKinds, of: kinds, in: registry)
        let providers = (gateway.access.jwtVerifier as? TrustedIssuers)?.providers ?? []
        configuration.gateway.mcp?.signIn = MCPSignIn(
            issuers: providers.compactMap(\.issuer), audiences: providers.flatMap(\.audiences),
            servesTLS: gateway.tlsListener != nil)
        if !mcpScopes.isEmpty, configuration.gateway.mcp?.signIn == nil {
            throw SetupError("--mcp-scope needs --mcp and an identity provider; add --oidc-issuer URL")
        }
        try configuration.gateway.mcp?.signIn?.advertise(mcpScopes)
        return configuration
    }

    /// Returns the host's settings with a new `ExitLedger`. The data directory must be locked.
    func settingsWithExitLedger(_ logger: Logger) -> HostSettings {
        var settings = settings
        settings.exits = ExitLedger(directory: dataDirectory, ownsProcess: ownsProcess, logger: logger)
        // A continuous backup must count only measured time toward its retention (D67).
        if backup != nil { settings.adoptsClockSteps = false }
        return settings
    }

    /// Returns the store's settings with the partition count of the existing data, or else the requested one.
    func singleNodeStorage(_ logger: Logger) -> StoreConfiguration {
        var storage = StoreConfiguration(directory: dataDirectory)
        if let partitionCount { storage.partitionCount = partitionCount }
        storage.adoptStoredPartitionCount()
        if let partitionCount, partitionCount != storage.partitionCount {
            logger.warning(
                """
                --partitions \(partitionCount) has no effect: the existing data has \
                \(storage.partitionCount) partitions, and that number cannot be changed
                """)
        }
        return storage
    }

    /// Returns a copy in which the gateway and the actors share one audit log.
    func withAuditLog(_ logger: Logger) -> Self {
        var configuration = self
        let trail = AuditTrail(path: dataDirectory + "/audit.jsonl", logger: logger)
        configuration.gateway.audit = trail
        configuration.settings.audit = { trail.add(decision: $0, by: $1, about: $2) }
        return configuration
    }

    /// Returns the gateway settings after adding the allowed hosts and the API documents, webhooks, aliases
    /// and authorization hooks of `kinds`.
    func gatewayConfiguration(
        _ kinds: [any ActorKindDefinition], _ files: FileBudget, _ logger: Logger
    ) throws -> GatewayConfiguration {
        var gateway = gateway.withAPIDocuments(of: kinds)
        if case let count = gateway.access.operatorTokenCount, count > 1 {
            logger.warning(
                """
                this node accepts \(count) operator tokens, and each has full access; a later token does not \
                override an earlier one, so remove the others unless you are rotating the token
                """)
        }
        gateway.connectionsMax = files.connectionsMax
        gateway.deployBaseline = DeployBaseline(kinds)
        let webhooks = try WebhookRoute.all(of: kinds, logger: logger)
        gateway.webhooks = { webhooks }
        gateway.bufferBytesMax = (settings.memoryBytesMax ?? settings.memory.limitBytes) / 4
        for name in [
            host, gateway.tlsListener?.host, cluster?.advertisedClientAddress?.host,
            cluster?.advertisedMesh?.host,
        ] {
            if let name { gateway.access.hosts.allow(name) }
        }
        for kind in kinds {
            if kind.storedNames.label != kind.name {
                gateway.kindAliases.storedNames[kind.storedNames.label] = try ActorKind(kind.name)
            }
            gateway.stateReaders[kind.name] = StateReader(kind, settings: settings, logger: logger)
            if let authorizer = SearchAuthorizer(kind, logger: logger) {
                gateway.access.searchAuthorizers[kind.name] = { await authorizer.permission(for: $0) }
            }
            guard let authorizer = Authorizer(kind, logger: logger) else { continue }
            logger.info("kind \(kind.name) uses a custom `authorize` method")
            gateway.access.authorizers[kind.name] = { authorizer.authorize($0, $1, $2) }
            gateway.access.actionsWithoutLateOutput[kind.name] = kind.actionsWithoutLateOutput
        }
        gateway.access.restrictHolders(ofKind: UndeliveredHolder.kindName)
        return gateway
    }
}

/// Assembles and runs a single node: its store, actor host and client gateway. `ApusNode` creates it when no
/// cluster is configured. It is thread-safe.
package final class Node: Sendable {
    package let host: ActorHost
    package let backup: ContinuousBackup?
    private let gateway: ClientGateway
    private let store: PartitionStore
    private let configuration: NodeConfiguration

    /// The number of journal group commits since startup. Each commit is one fsync.
    package var journalCommits: UInt64 { store.commitCount }

    /// The size of the records that the journal has committed since the start.
    package var committedBytes: UInt64 { store.committedBytes }

    package var openStateStoreCount: Int { store.openTablesCount }

    /// The port that clients connect to.
    package var port: Int { gateway.port }
    /// The TLS client port, or nil if TLS is not configured.
    package var securePort: Int? { gateway.securePort }

    private init(
        host: ActorHost, gateway: ClientGateway, store: PartitionStore, backup: ContinuousBackup?,
        configuration: NodeConfiguration
    ) {
        self.host = host
        self.store = store
        self.gateway = gateway
        self.backup = backup
        self.configuration = configuration
    }

    /// Opens and recovers the data directory, and starts serving.
    ///
    /// `onFailure` is called once, on any thread, if the journal fails. The node then acknowledges nothing,
    /// and the process must exit (R14).
    /// - Throws: `StoreError` for the data directory, `AddressError` for an invalid kind name, or a system
    ///   error for the port.
    package static func start(
        _ registry: some Registry, configuration: NodeConfiguration, logger: Logger,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) async throws -> Node {
        try configuration.gateway.checkListeners(host: configuration.host, port: configuration.port)
        let kinds = try RegistryReader.kinds(of: registry)
        try await StartupChecks.perform(
            for: registry, kinds: kinds, settings: configuration.settings, logger: logger)
        let configuration = try await configuration.withAuditLog(logger).withMCPTools(of: kinds, in: registry)
        var storage: StoreConfiguration = configuration.singleNodeStorage(logger)
        let files = try FileBudget.ofProcess(
            wantedStores: storage.partitionCount, gateway: configuration.gateway, logger: logger)
        files.limitOpenStores(of: &storage)
        storage.spinsBeforeSleep = configuration.settings.usesBusyPolling
        storage.formatVersion = configuration.formatVersion
        storage.memoryBytes = configuration.settings.memoryBytesMax ?? .max
        storage.threadPool = .readers
        storage.emptiesLogsOnClose = configuration.ownsProcess
        storage.mayRequestRestart = configuration.ownsProcess
        storage.keepsBallast = configuration.ownsProcess
        storage.diskReserveBytes = configuration.diskReserveBytes
        storage.indexesJournal = configuration.backup != nil
        let store = try openStore(storage, logger: logger)
        if store.isNew { NewDeployment.announce(store.identity.cluster, configuration, logger: logger) }
        deleteInterruptedAdoption(in: storage.directory, logger: logger)
        MissingLedgers.announce(in: store, logger: logger)
        store.damage.observe { logger.critical("\(StoreError.partitionDamaged($0, detail: $1))") }
        store.damage.observeRecoveries { partition, _ in
            logger.warning("partition \(partition.rawValue) has recovered without loss; check the disk")
        }
        do { try IdentityCopy.save(store.identity, in: configuration.dataDirectory) } catch {
            logger.warning("cannot store a copy of the identity file: \(error)")
        }
        if configuration.checksStoredActors {
            do {
                try await StartupCheck(of: SingleNodeStore(store), logger: logger).run(with: kinds)
            } catch {
                logger.warning("cannot check the stored actors against this program: \(error)")
            }
        }
        let origin: [UInt8] = store.identity.singleNodeOrigin
        let backup = configuration.continuousBackup(of: store, origin: origin, logger: logger)
        let host = ActorHost(
            kinds: kinds,
            store: TappedStore.wrapping(
                SingleNodeStore(store), for: backup,
                flushTimeout: configuration.backupTimeout),
            clock: configuration.clock, settings: configuration.settingsWithExitLedger(logger),
            logger: logger, onFailure: onFailure)
        do {
            await host.waitUntilReady()
            let access = try AccessFile(directory: configuration.dataDirectory)
            let backups = NodeBackups(
                host, store, configuration.dataDirectory, access: access, origin: origin, continuous: backup)
            let gateway = try await ClientGateway.start(
                service: host, access: access, backups: backups, host: configuration.host,
                port: configuration.port,
                configuration: try configuration.gatewayConfiguration(kinds, files, logger), logger: logger)
            backup?.start { (access.table, nil, nil) }
            return Node(
                host: host, gateway: gateway, store: store, backup: backup, configuration: configuration)
        } catch {
            try? await host.stop()
            throw error
        }
    }

    /// Opens the store, and reports if that has raised its format version or could not keep it.
    private static func openStore(_ storage: StoreConfiguration, logger: Logger) throws -> PartitionStore {
        // Opening the store reports an unreadable identity.
        let previous: StoreIdentity? = try? PartitionStore.storedIdentity(in: storage.directory)
        let store = try PartitionStore.open(storage)
        guard let version = store.markedVersion else { return store }
        if version > storage.formatVersion {
            logger.warning("--keep-format-version has no effect: the data already has version \(version)")
        } else if let previous, version != previous.markedVersion {
            logger.notice("raised the format version to \(version); older releases cannot open this data")
        }
        return store
    }

    private static func deleteInterruptedAdoption(in directory: String, logger: Logger) {
        do {
            try SingleNodeAdoption(of: directory).resolveInterruption()
        } catch {
            logger.warning("cannot delete the files of an interrupted `apus cluster init`: \(error)")
        }
    }

    package func metrics() async -> [NodeMetric] { await gateway.metrics() }

    /// Stops gracefully: drains pending requests, stops all actors and closes the store.
    /// - Throws: `OperatorFailure` if the continuous backup lacks the last changes.
    package func stop() async throws {
        await gateway.stop(within: configuration.stopTimeout)
        await backup?.flush(within: configuration.backupTimeout)
        try await host.stop()
        try backup?.requireFinished()
    }

    /// Simulates a crash for tests: actors are not saved and pending requests get no response.
    package func simulateCrash() async {
        backup?.stop()
        host.abandon()
        await gateway.stop(within: .zero)
        try? store.close()
    }
}
