import Apus
import ApusBackup
import ApusBase
import ApusCluster
import ApusClusterCore
import ApusExecutor
import ApusGateway
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// Assembles and runs a cluster node for `ApusNode.run`. It is thread-safe.
///
/// The client port opens first, so that an operator can initialize or join a cluster through it. The store,
/// the mesh and the actor host start once the node is a member.
package final class MemberNode: Sendable {
    private enum Phase {
        case waiting(Task<Void, Never>)
        case member(ClusterMember)
        case stopped
    }

    package let administrator: ClusterAdministrator
    private let gateway: ClientGateway
    private let service: DeferredActorService
    private let access: ClusterAccess
    private let backups: DeferredBackups
    private let settings: Settings
    private let phase = Mutex<Phase>(.stopped)
    private let fileDeleter = Mutex<Task<Void, Never>?>(nil)
    private let startedHost = Mutex<ActorHost?>(nil)
    private let startedBackup: Mutex<ContinuousBackup?> = Mutex(nil)

    private struct Settings: Sendable {
        var configuration: NodeConfiguration
        var cluster: ClusterConfiguration
        var kinds: [any ActorKindDefinition]
        var files: FileBudget
        var logger: Logger
        var printLine: @Sendable (String) -> Void
        var onFailure: @Sendable (NodeFailure) -> Void
    }

    /// The port that clients connect to.
    package var port: Int { gateway.port }
    /// The TLS client port, or nil if TLS is not configured.
    package var securePort: Int? { gateway.securePort }

    /// The service through which in-process callers send requests to any actor in the cluster.
    package var actorService: any ActorService { service }

    /// The host of this node's actors, for tests; nil until the node is a member.
    package var host: ActorHost? { startedHost.withLock { $0 } }

    /// The continuous backup, or nil if none is configured or the node is not yet a cluster member.
    package var backup: ContinuousBackup? { startedBackup.withLock { $0 } }

    /// The traffic counters since this process started, or nil until it is a member.
    package var traffic: MemberTraffic? {
        phase.withLock { phase in
            if case .member(let member) = phase { member.traffic } else { nil }
        }
    }

    private init(
        administrator: ClusterAdministrator, gateway: ClientGateway, service: DeferredActorService,
        access: ClusterAccess, backups: DeferredBackups, settings: Settings
    ) {
        (self.access, self.backups) = (access, backups)
        self.administrator = administrator
        self.gateway = gateway
        self.service = service
        self.settings = settings
    }

    /// Opens the data directory and the client port, and starts the member as soon as the directory belongs
    /// to a cluster.
    ///
    /// `announce` receives progress messages. `onFailure` is called once, on any thread, after a fatal error.
    /// The node then acknowledges nothing, and the process must exit.
    /// - Throws: `MembershipError` for the data directory, `AddressError` for an invalid kind name, or a
    ///   system error for the port.
    package static func start(
        _ registry: some Registry, configuration: NodeConfiguration, cluster: ClusterConfiguration,
        logger: Logger, announce: @escaping @Sendable (String) -> Void,
        onFailure: @escaping @Sendable (NodeFailure) -> Void
    ) async throws -> MemberNode {
        try configuration.gateway.checkListeners(host: configuration.host, port: configuration.port)
        let kinds = try RegistryReader.kinds(of: registry)
        try await StartupChecks.perform(
            for: registry, kinds: kinds, settings: configuration.settings, logger: logger)
        let configuration = try await configuration.withAuditLog(logger).withMCPTools(of: kinds, in: registry)
        let files = try FileBudget.ofProcess(
            wantedStores: StoreConfiguration(directory: configuration.dataDirectory).openStateStoresMax,
            gateway: configuration.gateway, logger: logger)
        let path: String = configuration.dataDirectory
        let directory = try MemberDirectory.open(
            path, adoptingWith: SingleNodeStaging.stager(for: path, logger: logger))
        if directory.awaitsAdoption { logger.warning("\(ClusterAdministrator.adoptionAdvice)") }
        if let count = configuration.partitionCount, count != directory.storeConfiguration?.partitionCount {
            logger.warning("--partitions has no effect with --mesh; only `apus cluster init` accepts it")
        }
        let problem: ActorError =
            directory.membership == nil
            ? ClusterAdministrator.notMemberError(for: directory) : .startingInCluster
        let service = DeferredActorService(problem)
        func profile(_ port: Int) -> NodeProfile {
            let only = configuration.gateway.tlsListener.flatMap { $0.isOnlyPort ? $0 : nil }
            let address = MeshAddress(host: only?.host ?? configuration.host, port: UInt16(clamping: port))
            return cluster.profile(clients: address, isSecure: only != nil)
        }
        let administrator = ClusterAdministrator(
            directory: directory, profile: profile(configuration.port),
            caller: SeedHTTPCaller(caFile: cluster.caFile), clock: { SystemClock().reading().wall })
        let (access, backups) = (ClusterAccess(), DeferredBackups())
        let gateway = try await ClientGateway.start(
            service: service, cluster: administrator, access: access, backups: backups,
            host: configuration.host,
            port: configuration.port,
            configuration: try configuration.gatewayConfiguration(kinds, files, logger),
            logger: logger)
        administrator.advertise(clientAddress: profile(gateway.port).clientAddress)
        let node = MemberNode(
            administrator: administrator, gateway: gateway, service: service, access: access,
            backups: backups,
            settings: Settings(
                configuration: configuration, cluster: cluster, kinds: kinds, files: files, logger: logger,
                printLine: announce,
                onFailure: onFailure))
        node.phase.withLock { phase in
            phase = .waiting(
                Task {
                    do throws(NodeFailure) { try await node.becomeMember() } catch {
                        if !Task.isCancelled { onFailure(error) }
                    }
                })
        }
        return node
    }

    // MARK: Becoming a member

    private func becomeMember() async throws(NodeFailure) {
        if let join = settings.cluster.join, administrator.directory.membership == nil {
            do {
                try await join.run(administrator, announce: settings.printLine) {
                    try await Task.sleep(for: $0)
                }
            } catch { throw NodeFailure(error) }
        }
        guard let membership = await administrator.membership() else { return }
        service.rejectRequests(with: .startingInCluster)
        let member: ClusterMember
        do { member = try await start(membership) } catch { throw NodeFailure(error) }
        await member.renewCertificates(in: administrator.directory, logger: settings.logger)
        let isStopped = phase.withLock { phase in
            if case .stopped = phase { return true }
            phase = .member(member)
            backup?.observeAvailability { [control = member.control] in
                await control.epochsOfAvailablePartitions()
            }
            backup?.start { [maps = member.control.maps] in
                let map = maps.map
                return (map?.access, map?.settings.document, map?.version.rawValue)
            }
            return false
        }
        guard !isStopped else { return await member.stop() }
        let control = MemberControl(member: member)
        administrator.attach(control)
        access.attach(control, maps: member.control.maps)
        service.setService(member.service)
        fileDeleter.withLock { $0 = Task { await deleteReplacedFiles(member) } }
    }

    private func openStore() throws -> PartitionStore {
        let directory = administrator.directory
        guard var storage = directory.storeConfiguration else { throw MembershipError.busy }
        if let limit = settings.cluster.journalBytesMax { storage.journalBytesMax = limit }
        let host = settings.configuration.settings
        storage.memoryBytes = host.memoryBytesMax ?? host.memory.limitBytes
        settings.files.limitOpenStores(of: &storage)
        storage.threadPool = .readers
        storage.emptiesLogsOnClose = settings.configuration.ownsProcess
        storage.mayRequestRestart = settings.configuration.ownsProcess
        storage.keepsBallast = settings.configuration.ownsProcess
        storage.diskReserveBytes = settings.configuration.diskReserveBytes
        return try PartitionStore.open(storage, holding: directory.lock)
    }

    private func start(_ membership: Membership) async throws -> ClusterMember {
        let directory = administrator.directory
        if let warning = administrator.certificateWarning { settings.logger.warning("\(warning)") }
        var member = MemberConfiguration(
            credentials: membership.credentials, listen: settings.cluster.mesh,
            profile: administrator.profile, peers: membership.peers,
            consensusDirectory: directory.consensusDirectory)
        member.apply(settings.cluster.overrides)
        member.savedMap = directory.savedMap()
        member.saveKnowledge = { try directory.save($0) }
        member.formats = membership.constants.formats
        member.automaticFormatVersion = settings.configuration.formatVersion
        let settings = settings
        let repair = StoreRepair(directory, membership, member, logger: settings.logger)
        let store: PartitionStore = try await repair.open(with: openStore)
        MissingLedgers.announce(in: store, logger: settings.logger)
        // Use the certificate authority's public key to identify the cluster in the backup. That key changes
        // when the cluster is restored, but not when certificates are renewed.
        let origin: [UInt8] = membership.credentials.authorities.first?.publicKeyDigest ?? []
        let backup = settings.configuration.continuousBackup(
            of: store, origin: origin, logger: settings.logger)
        startedBackup.withLock { $0 = backup }
        return try await ClusterMember.start(
            member, store: store, logger: settings.logger,
            makeHost: { driver, carrier in
                let host = ActorHost(
                    kinds: settings.kinds,
                    store: TappedStore.wrapping(
                        driver, for: backup, flushTimeout: settings.configuration.backupTimeout),
                    clock: settings.configuration.clock,
                    settings: settings.configuration.settingsWithExitLedger(settings.logger),
                    carrier: carrier, logger: settings.logger,
                    onFailure: { settings.onFailure(.member(.store($0))) })
                startedHost.withLock { $0 = host }
                backups.attach(
                    NodeBackups(
                        host, store, directory.path, access: access, origin: origin, continuous: backup,
                        meshExpiry: { [weak directory] in
                            directory?.membership.map { Double($0.certificateExpiry.rawValue) / 1e6 }
                        }))
                return host
            }, onFailure: { settings.onFailure(.member($0)) })
    }

    /// Deletes the damaged files that the cluster has rebuilt.
    private func deleteReplacedFiles(_ member: ClusterMember) async {
        let folder = administrator.directory.damagedPath
        do {
            try await member.reviewFormerCopies(in: folder)
        } catch {
            if !Task.isCancelled {
                settings.logger.error("cannot examine \(folder), so it is kept: \(error)")
            }
            return
        }
        var version: MapVersion?
        while !Task.isCancelled {
            let known = version
            let map = await member.control.maps.first { $0.version != known }
            version = map.version
            do throws(MembershipError) {
                try administrator.directory.deleteReplacedFiles(accordingTo: map)
            } catch {
                settings.logger.error("cannot delete the damaged files: \(error)")
            }
        }
    }

    // MARK: Stopping

    /// Stops gracefully: hands over its partitions, drains pending requests, stops all actors and leaves the
    /// mesh.
    package func stop() async {
        // Flush the backup first: if all nodes are stopping, the next owners may have no time to upload this
        // node's records.
        await backup?.flush(within: settings.configuration.backupTimeout)
        let end = ContinuousClock.now + settings.configuration.stopTimeout
        gateway.beginDraining()
        if case .member(let member) = phase.withLock({ $0 }) {
            let left = await member.handOff(within: settings.configuration.stopTimeout)
            if left > 0 {
                settings.printLine(
                    """
                    no other node could take over \(left) partitions; they are unavailable until this \
                    node restarts
                    """)
            }
            await gateway.awaitDrain(within: end - .now)
        }
        await gateway.stop(within: settings.configuration.stopTimeout)
        await backup?.flush(within: settings.configuration.backupTimeout)
        await endMembership()?.stop()
        backup?.stop()
    }

    /// Simulates a crash for tests: the node hands nothing over and notifies no other node.
    package func simulateCrash() async {
        let member = endMembership()
        backup?.stop()
        await member?.abandon()
        await gateway.stop(within: .zero)
    }

    /// Cancels the background tasks, and returns the member that the caller must stop.
    private func endMembership() -> ClusterMember? {
        fileDeleter.withLock { $0 }?.cancel()
        switch phase.withLock({ exchange(&$0, with: .stopped) }) {
        case .waiting(let task): task.cancel()
        case .member(let member): return member
        case .stopped: break
        }
        return nil
    }
}

/// Adapts a member's control plane for operator commands.
private struct MemberControl: ControlPlane {
    let member: ClusterMember

    func currentMap() async -> ClusterMap? { member.control.maps.map }
    func propose(_ commands: [Command]) async throws -> [Outcome] {
        try await member.control.propose(commands)
    }
    func timeWithoutMajority() async -> Duration? { await member.control.timeWithoutMajority() }
    func leader() async -> NodeID? { await member.control.leader() }
    func routes(after version: UInt64?, within limit: Duration) async -> RoutingMap? {
        await member.routes(after: version, within: limit)
    }
    func isBootstrapping() async -> Bool { await member.control.isBootstrapping() }
    func views() async -> [NodeID: MemberView] { await member.gossip.views() }
    func health() async -> UInt8 { await member.gossip.health }
    func formatUpgrade() async -> FormatUpgrade? { await member.formats.upgrade }
    func requestFormatUpgrade() async { await member.formats.requestUpgrade() }
}
