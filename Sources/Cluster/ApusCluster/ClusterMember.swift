import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// The settings that a process needs, in addition to its data directory, to run as a cluster member.
package struct MemberConfiguration: Sendable {
    package var credentials: NodeCredentials
    /// The numeric address on which the mesh listens. Port 0 lets the system choose a port.
    package var listenAddress: MeshAddress
    /// The numeric source address of outgoing connections, or nil to let the system choose.
    package var sourceAddress: String?
    /// The profile that this node advertises. An empty mesh address defaults to the listen address.
    package var profile: NodeProfile
    /// The members to contact until the map supplies their addresses. Empty on the node that bootstraps the
    /// cluster.
    package var peers: [Peer]
    /// The map that the node saved before this start, if any.
    package var savedMap: SavedMap?
    /// Saves the node's knowledge of its cluster for the next start. Called on a thread that may block.
    package var saveKnowledge: @Sendable (ClusterKnowledge.Record) throws -> Void = { _ in }
    /// The directory of this node's Raft state, created when the node became a member.
    package var consensusDirectory: String
    /// The settings for the leader's automatic decisions, or nil to leave all decisions to the operator.
    package var controller: Controller.Settings? = Controller.Settings()
    package var replication = ReplicationSettings()
    /// The format versions with which the cluster was bootstrapped.
    package var formats = FormatVersions(.oldestWritable)
    /// The newest format version that the cluster may reach without an operator's command.
    package var automaticFormatVersion = FormatVersion.current
    package var mesh = MeshSettings()
    /// The settings of the failure detector.
    package var gossip = SwimSettings()
    /// How long `ClusterMember.stop` waits for work in progress.
    package var stopTimeout: Duration = .seconds(10)
    /// The safety rules of the replication protocol. Tests disable individual rules; production enforces all
    /// of them.
    package var rules = ReplicationRules.all

    package init(
        credentials: NodeCredentials, listen: MeshAddress, profile: NodeProfile, peers: [Peer],
        consensusDirectory: String
    ) {
        self.credentials = credentials
        self.listenAddress = listen
        self.profile = profile
        self.peers = peers
        self.consensusDirectory = consensusDirectory
    }
}

extension MemberConfiguration {
    /// The values that an operator sets before the node is a member.
    package struct Overrides: Sendable {
        /// The local IP address for outgoing mesh connections, on a machine that has several.
        package var sourceAddress: String?
        /// How long the leader waits for a down node before it rebuilds the node's replicas.
        package var rebuildDelay: Duration?

        package init() {}
    }

    package mutating func apply(_ overrides: Overrides) {
        sourceAddress = overrides.sourceAddress
        if let delay = overrides.rebuildDelay {
            controller?.downGraceTicks = UInt64(delay / ControlDriver.tickInterval)
        }
    }

    fileprivate func makeTransport(
        for identity: StoreIdentity, using generator: inout SystemRandomNumberGenerator
    ) throws -> MeshConfiguration {
        let node = NodeIdentity(
            cluster: identity.cluster, node: identity.node, incarnation: identity.incarnation,
            store: identity.store, constants: MapConstants(identity.ring),
            process: generator.next(upperBound: .max) + 1)
        return try makeTransport(for: node, seed: generator.next())
    }

    func makeTransport(for identity: NodeIdentity, seed: UInt64) throws -> MeshConfiguration {
        var transport = MeshConfiguration(
            identity, security: .mutualTLS(credentials), catalog: try FrameCatalog(ClusterFrames.entries),
            seed: seed)
        transport.settings = mesh
        transport.sourceAddress = sourceAddress
        return transport
    }

    /// Limits each partition's send window so that the windows of all partitions fit into a peer's send
    /// queue. A frame that the mesh drops is only retransmitted after a timeout.
    fileprivate func replicationSettings(for ring: HashRing) -> ReplicationSettings {
        let share = max(64 << 10, mesh.dataQueue.bytesMax * 3 / 4 / ring.partitionCount)
        var settings = replication
        settings.windowBytesMax = min(settings.windowBytesMax, share)
        settings.appendBytesMax = min(settings.appendBytesMax, share)
        return settings
    }
}

/// Runs the actors of the partitions that this node owns.
package protocol PartitionHost: Sendable {
    /// The service that handles requests for local actors.
    var actors: any ActorService { get }
    /// Sets the service through which local actors call other actors.
    func setRouter(_ router: any ActorService)
    /// Delivers a batch of messages from another partition's actors.
    func deliver(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void)
    /// Resends pending messages to `partition`. Called when the partition gets an owner.
    func retryMessages(to partition: PartitionID)
    /// Drains a partition for a planned change of owner, or cancels the handover.
    func handOver(_ partition: PartitionID, _ epoch: Epoch, _ request: HandoverRequest)
    /// Completes the work in progress, and waits for its commits.
    func drain() async
    /// The extra time that `drain` may take because running steps have requested a longer grace period.
    var stopDelay: Duration { get }
    /// Discards all in-memory state, as a crash would.
    func abandon()
    /// Ends a graceful stop, even if `drain` has not returned. The store stays open.
    func finish()
}

extension ActorHost: PartitionHost {
    package var actors: any ActorService { self }
}

/// A running cluster member. It connects the mesh, the control plane, the local replicas and the actor host.
///
/// The node creates one at startup. Its methods can be called from any task; its drivers all run on the mesh
/// event loop. For the protocols, see `Replica` (how a record is committed), `Raft` (how the partition map is
/// replicated) and `ClusterMap` (how partitions are assigned to nodes).
package final class ClusterMember: Sendable {
    package let control: ControlDriver
    /// The failure detector, which holds this process's view of the other members.
    package let gossip: GossipDriver
    /// Accepts requests for any actor in the cluster.
    package let service: ClusterService
    /// Tracks which software release each member runs, and upgrades the cluster's format version.
    package let formats: FormatDriver
    /// The address on which the mesh listens.
    package let meshAddress: MeshAddress
    private let carrier: MeshCarrier
    let transport: MeshTransport
    let replicas: ReplicaLoop
    private let store: ReplicationDriver
    private let host: any PartitionHost
    private let router: MeshEventRouter
    private let stopTimeout: Duration

    private init(
        control: ControlDriver, service: ClusterService, meshAddress: MeshAddress, replicas: ReplicaLoop,
        store: ReplicationDriver,
        host: any PartitionHost, carrier: MeshCarrier, gossip: GossipDriver, router: MeshEventRouter,
        formats: FormatDriver, stopTimeout: Duration
    ) {
        self.formats = formats
        self.carrier = carrier
        self.gossip = gossip
        self.control = control
        self.service = service
        self.meshAddress = meshAddress
        transport = control.transport
        self.replicas = replicas
        self.store = store
        self.host = host
        self.router = router
        self.stopTimeout = stopTimeout
    }

    /// Starts a cluster member, which accepts requests immediately and registers with the control plane in
    /// the background.
    ///
    /// `store` must be opened for replication and not yet started. `makeHost` must create and start the actor
    /// host.
    ///
    /// `onFailure` reports a fatal error. It is called at most once, on an arbitrary thread. The member
    /// acknowledges no writes after that, and the process must exit.
    package static func start(
        _ configuration: MemberConfiguration, store: PartitionStore, logger: Logger,
        makeHost: (ReplicationDriver, any PartitionCarrier) -> any PartitionHost,
        onFailure: @escaping @Sendable (MemberFailure) -> Void
    ) async throws -> ClusterMember {
        try store.mark(with: max(configuration.formats.version, .oldestWritable))
        let identity = store.identity
        var generator = SystemRandomNumberGenerator()
        let router = MeshEventRouter(logger)
        let mesh = try configuration.makeTransport(for: identity, using: &generator)
        let transport = try MeshTransport(mesh, on: EventLoop(name: "apus-mesh")) { _, event in
            router.handle(event)
        }
        do {
            let address = try await transport.listen(configuration.listenAddress)
            // Stop the replicas first, so that nothing is acknowledged after a failure.
            let failure = FirstFailureReporter { failure in
                router.stopReplicas()
                onFailure(failure)
            }
            router.setOnRejected { reason in
                logger.log(level: reason.isRemoval ? .notice : .critical, "stopping this node: \(reason)")
                failure.notify(reason)
            }
            let control = try Self.makeControlDriver(
                configuration, identity: identity, address: address,
                seed: generator.next(upperBound: 1 << 32),
                store: store, transport: transport, router: router, logger: logger, failure: failure
            )
            let replicas = ReplicaLoop(
                store, control: control, settings: configuration.replicationSettings(for: identity.ring),
                rules: configuration.rules, logger: logger, onFailure: { failure.notify($0) })
            let driver = ReplicationDriver(replicas, maps: control.maps, formats: configuration.formats)
            let carrier = MeshCarrier(
                transport, maps: control.maps, me: identity.node, seed: generator.next(upperBound: 1 << 32),
                logger: logger)
            let host = makeHost(driver, carrier)
            await carrier.setHost(host)
            let exchange = PeerExchange(
                transport, host: host.actors, seed: generator.next(upperBound: 1 << 32), logger: logger)
            let service = ClusterService(
                host: host.actors, me: identity.node, ring: identity.ring, maps: control.maps,
                exchange: exchange)
            host.setRouter(service)
            await exchange.setRelay(service)
            let gossip = GossipDriver(
                transport, settings: configuration.gossip, seed: generator.next(), logger: logger)
            await control.connect(to: gossip)
            router.connect(control, replicas, service, carrier, gossip, host)
            await transport.schedule(after: ClusterService.tickInterval, every: ClusterService.tickInterval) {
                _ in
                router.handleTick()
            }
            let formats = FormatDriver(
                control, store: store, automatic: configuration.automaticFormatVersion, logger: logger)
            router.connect(formats)
            await formats.start()
            await replicas.start()
            await control.start()
            return ClusterMember(
                control: control, service: service, meshAddress: address, replicas: replicas, store: driver,
                host: host, carrier: carrier, gossip: gossip, router: router, formats: formats,
                stopTimeout: configuration.stopTimeout)
        } catch {
            await transport.close()
            throw error
        }
    }

    private static func makeControlDriver(
        _ configuration: MemberConfiguration, identity: StoreIdentity, address: MeshAddress, seed: UInt64,
        store: PartitionStore, transport: MeshTransport, router: MeshEventRouter, logger: Logger,
        failure: FirstFailureReporter
    ) throws -> ControlDriver {
        let replica = ReplicaID(node: identity.node, store: identity.store)
        let (consensus, state) = try ConsensusStore.open(
            directory: configuration.consensusDirectory, replica: replica)
        var profile = configuration.profile
        if profile.meshAddress.isEmpty { profile.meshAddress = "\(address)" }
        let setup = ControlDriver.Setup(
            replica: replica,
            registration: Registration(
                cluster: identity.cluster, node: identity.node, store: identity.store,
                lastIncarnation: identity.incarnation, profile: profile, formats: .newestSupported),
            state: state,
            stored: StoredKnowledge(peers: configuration.peers, savedMap: configuration.savedMap, log: state),
            controller: configuration.controller.map {
                Controller(me: replica, settings: $0, planner: Planner(limits: .production))
            }, seed: seed,
            logger: logger, persistIncarnation: { try store.recordIncarnation($0.incarnation) },
            saveKnowledge: configuration.saveKnowledge,
            onRegistered: { router.didRegister($0, $1) },
            onMap: { map in
                // Record the format version in the store. The store's version lags if the node joined during
                // an upgrade or restarted with a previous disk.
                do throws(StoreError) { try store.mark(with: map.formatVersion) } catch {
                    return failure.notify(.store(error))
                }
                router.mapChanged(map)
            },
            onHandover: { router.handOver($0, $1, $2) },
            onFailure: { failure.notify($0) })
        return try ControlDriver(setup, store: consensus, transport: transport)
    }

    /// Returns the routing changes after `version`, or the full routing map if `version` is `nil`. Waits up
    /// to `limit` for a change. Returns `nil` if this node has no map yet.
    package func routes(after version: UInt64?, within limit: Duration) async -> RoutingMap? {
        await control.maps.routes(after: version, within: limit, sourceNode: service.localNode)
    }

    /// Renews the certificates in `directory` when they are due, until the member stops.
    package func renewCertificates(in directory: MemberDirectory, logger: Logger) async {
        let renewal = CertificateRenewal(directory, transport, maps: control.maps, logger: logger)
        router.connect(renewal)
        await renewal.start()
    }

    // MARK: Shutdown

    /// Stops gracefully, in the same way with or without a majority: waits up to the stop timeout for the
    /// work in progress, announces the shutdown, and records the commit positions (R300).
    package func stop() async {
        _ = await control.beginLeaving()
        await host.drain(within: stopTimeout)
        // This precedes the announcement, because a backup ships only the partitions that the node owns.
        host.finish()
        await announceShutdown()
        await gossip.stop(announcingShutdown: true)
        await stopDrivers()
        // These writes wait for the disk without a time limit, so they must not delay the failover.
        do {
            if let commits = await replicas.finalCommits { try store.base.saveFinalCommits(commits) }
        } catch {
            replicas.logger.warning("cannot record the commit positions of this stop: \(error)")
        }
        // The store reports its failures through `onFailure`.
        try? store.close()
    }

    /// Stops without notifying other nodes. Tests use it to simulate a crash.
    package func abandon() async {
        router.disconnect()
        await gossip.stop(announcingShutdown: false)
        host.abandon()
        await stopDrivers()
        try? store.close()
    }

    private func stopDrivers() async {
        await router.renewal?.stop()
        await formats.stop()
        service.stop()
        await service.exchange.stop()
        await carrier.stop()
        await replicas.stop()
        await control.stop()
        await transport.close()
        router.disconnect()
    }
}

extension PartitionHost {
    /// Drains the host for at most `limit` plus `stopDelay`. Without its followers, it cannot finish.
    fileprivate func drain(within limit: Duration) async {
        let (ended, continuation) = AsyncStream<Void>.makeStream()
        Task {
            await drain()
            continuation.finish()
        }
        let timer = Task {
            try await Task.sleep(for: limit)
            try await Task.sleep(for: stopDelay)
            continuation.finish()
        }
        // A separate task waits, because cancelling the caller must not cut the work short.
        await Task { for await _ in ended {} }.value
        timer.cancel()
    }
}

/// Reports only the first of several failures.
final class FirstFailureReporter: Sendable {
    private let pendingHandler: Mutex<(@Sendable (MemberFailure) -> Void)?>
    init(_ notify: @escaping @Sendable (MemberFailure) -> Void) { pendingHandler = Mutex(notify) }
    func notify(_ failure: MemberFailure) { pendingHandler.withLock { $0.take() }?(failure) }
}
