import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization

/// Dispatches events from the mesh and the control plane to the member's drivers. The drivers share the mesh
/// event loop, so the calls are synchronous.
final class MeshEventRouter: Sendable {
    /// The drivers that receive events. They are grouped in a class so that dispatching a frame retains only
    /// one object.
    private final class MemberDrivers: Sendable {
        let control: ControlDriver
        let replicas: ReplicaLoop
        let service: ClusterService
        let carrier: MeshCarrier
        let gossip: GossipDriver
        let host: any PartitionHost
        let renewal: Mutex<CertificateRenewal?> = Mutex(nil)
        let formats: Mutex<FormatDriver?> = Mutex(nil)
        var snapshots: SnapshotDriver { replicas.snapshots }
        var exchange: PeerExchange { service.exchange }

        init(
            control: ControlDriver, replicas: ReplicaLoop, service: ClusterService, carrier: MeshCarrier,
            gossip: GossipDriver, host: any PartitionHost
        ) {
            (self.control, self.replicas, self.service) = (control, replicas, service)
            (self.carrier, self.gossip, self.host) = (carrier, gossip, host)
        }
    }

    private let drivers = Mutex<MemberDrivers?>(nil)
    private let logger: Logger
    private let dialFailures: Mutex<DialFailures> = Mutex(DialFailures())
    private let onRejected = Mutex<(@Sendable (MemberFailure) -> Void)?>(nil)

    init(_ logger: Logger) { self.logger = logger }

    /// Sets the handler for a permanent rejection by a peer. A rejected process receives no map, so it would
    /// otherwise never learn that it must stop.
    func setOnRejected(_ handler: @escaping @Sendable (MemberFailure) -> Void) {
        onRejected.withLock { $0 = handler }
    }

    private func checkForRejection(_ reason: LinkCloseReason, _ drivers: MemberDrivers) {
        guard case .refusedByPeer(let refusal) = reason else { return }
        switch refusal.code {
        // The peer knows a higher incarnation, so a newer process has replaced this one.
        case .oldIncarnation: reportRejection(.replaced(refusal.message))
        // Removal is permanent, because node IDs are never reused.
        case .removed: reportRejection(.removed(refusal.message))
        // Stop only if this process has not registered. A registered process is the original, and can get
        // this rejection if a process with a copy of its data directory connected while its own link was
        // down.
        case .runsElsewhere where drivers.control.assumeIsolated({ $0.instance }) == nil:
            reportRejection(.alreadyRuns(refusal.message))
        default: break
        }
    }

    private func reportRejection(_ failure: MemberFailure) { onRejected.withLock { $0.take() }?(failure) }

    func connect(
        _ control: ControlDriver, _ replicas: ReplicaLoop, _ service: ClusterService, _ carrier: MeshCarrier,
        _ gossip: GossipDriver, _ host: any PartitionHost
    ) {
        let connected = MemberDrivers(
            control: control, replicas: replicas, service: service,
            carrier: carrier, gossip: gossip, host: host)
        drivers.withLock { $0 = connected }
    }

    func connect(_ renewal: CertificateRenewal) { currentDrivers?.renewal.withLock { $0 = renewal } }

    func connect(_ formats: FormatDriver) { currentDrivers?.formats.withLock { $0 = formats } }

    var renewal: CertificateRenewal? { currentDrivers?.renewal.withLock { $0 } }

    /// Stops dispatching events.
    func disconnect() { drivers.withLock { $0 = nil } }

    private var currentDrivers: MemberDrivers? { drivers.withLock { $0 } }

    func handle(_ event: MeshEvent) {
        guard let drivers = currentDrivers else { return }
        switch event {
        case .frame(let frame, let peer): handle(frame, from: peer, drivers)
        case .connected(let peer):
            logger.debug("connected to node \(peer.node.rawValue) on lane \(peer.lane)")
            if peer.lane == .control {
                dialFailures.withLock { $0.recordConnection(to: peer.node) }
                drivers.control.assumeIsolated { $0.peerConnected(peer.node) }
                drivers.gossip.assumeIsolated { $0.linkChanged(peer.node) }
            }
            if peer.lane == .bulk {
                drivers.snapshots.assumeIsolated { $0.linkChanged(peer.node, isUp: true) }
            }
            guard peer.lane == .data else { return }
            drivers.replicas.assumeIsolated { $0.linkChanged(peer.node) }
            drivers.service.retry()
        case .disconnected(let peer, let reason):
            logger.info("lane \(peer.lane) to node \(peer.node.rawValue) closed: \(reason)")
            checkForRejection(reason, drivers)
            if peer.lane == .control {
                drivers.control.assumeIsolated { $0.peerDisconnected(peer.node) }
                drivers.gossip.assumeIsolated { $0.linkChanged(peer.node) }
            }
            if peer.lane == .bulk {
                drivers.snapshots.assumeIsolated { $0.linkChanged(peer.node, isUp: false) }
            }
            guard peer.lane == .data else { return }
            drivers.replicas.assumeIsolated { $0.linkChanged(peer.node) }
            drivers.exchange.assumeIsolated { $0.peerDisconnected(peer.node) }
            drivers.carrier.assumeIsolated { $0.peerDisconnected(peer.node) }
        case .dialFailed(let node, let address, let lane, let reason, _):
            if let node { drivers.control.assumeIsolated { $0.dialFailed(node, at: address, reason) } }
            let known: NodeState? = drivers.control.assumeIsolated { control in
                node.flatMap { control.knowledge.map?[$0] }
            }
            // A node is also dialed at former addresses, which may well belong to other nodes now.
            let isGuess: Bool = known.map { $0.peer?.address != address } ?? false
            if !(isGuess && reason.isOtherMember) { logFailedDial(to: node, at: address, on: lane, reason) }
            checkForRejection(reason, drivers)
        case .found(let peer): drivers.control.assumeIsolated { $0.didFind(peer) }
        case .rejected(let address, let reason):
            logger.log(
                level: reason.isExpected || reason.isOtherMember ? .debug : .warning,
                "rejected a connection from \(address): \(reason)")
            checkForRejection(reason, drivers)
        case .stopped: break
        }
    }

    /// Logs a warning only if an operator must intervene, because the mesh rarely retries such dials, or once
    /// for a node that stays unreachable.
    private func logFailedDial(
        to node: NodeID?, at address: MeshAddress, on lane: MeshLane, _ reason: LinkCloseReason
    ) {
        if let node, reason.isOtherMember {
            // A replacement at the address of a lost node causes this until that node is removed.
            let isNews: Bool = dialFailures.withLock { $0.recordOtherMember(at: address, of: node) }
            logger.log(
                level: isNews ? .warning : .debug,
                """
                cannot reach node \(node.rawValue) at \(address): \(reason); if you have replaced that node, \
                remove it with `apus cluster leave \(node.rawValue)` instead
                """)
            return
        }
        var isLasting = false
        if let node, lane == .control {
            isLasting = dialFailures.withLock { $0.recordFailure(to: node, at: EventLoop.now) }
        }
        let name = node.map { "node \($0.rawValue)" } ?? "a node"
        let hint: String =
            isLasting && !reason.needsOperator
            ? "; if all voters have new addresses, correct cluster/peers in each data directory" : ""
        logger.log(
            level: reason.needsOperator || isLasting ? .warning : .debug,
            "cannot reach \(name) at \(address) on lane \(lane): \(reason)\(hint)")
    }

    private func handle(_ frame: Frame, from peer: MeshPeer, _ drivers: MemberDrivers) {
        drivers.control.assumeIsolated { $0.failovers.recordContact(from: peer.node, at: EventLoop.now) }
        switch frame.kind {
        case ClusterFrames.controlRequest, ClusterFrames.controlReply, ClusterFrames.raft:
            drivers.control.assumeIsolated { $0.receive(frame, from: peer) }
        case ClusterFrames.handover:
            drivers.control.assumeIsolated { $0.receiveHandovers(frame, from: peer) }
        case ClusterFrames.gossip:
            drivers.gossip.assumeIsolated { $0.receive(frame, from: peer) }
        case ClusterFrames.formatStatus:
            drivers.formats.withLock { $0 }?.assumeIsolated { $0.receive(frame, from: peer) }
        case ClusterFrames.replication:
            drivers.replicas.assumeIsolated { $0.receive(frame, from: peer) }
        case ClusterFrames.snapshot, ClusterFrames.snapshotResponse:
            drivers.snapshots.assumeIsolated { $0.receive(frame, from: peer.node) }
        case ClusterFrames.call, ClusterFrames.callResponse:
            drivers.exchange.assumeIsolated { $0.receive(frame, from: peer.node) }
        case ClusterFrames.messages, ClusterFrames.messagesResponse:
            drivers.carrier.assumeIsolated { $0.receive(frame, from: peer.node) }
        case ClusterFrames.release, ClusterFrames.releaseResponse:
            drivers.replicas.assumeIsolated { $0.receiveRelease(frame, from: peer) }
        case ClusterFrames.comparison:
            drivers.replicas.comparison.assumeIsolated { $0.receive(frame.payload, from: peer.node) }
        case ClusterFrames.authority, ClusterFrames.authorityResponse:
            Task { await drivers.renewal.withLock { $0 }?.receiveAuthority(frame, from: peer.node) }
        case ClusterFrames.renewal, ClusterFrames.renewalResponse:
            Task { await drivers.renewal.withLock { $0 }?.receive(frame, from: peer.node) }
        default: break
        }
    }

    func handleTick() {
        guard let drivers = currentDrivers else { return }
        drivers.exchange.assumeIsolated { $0.retryUnsent() }
        drivers.service.retry()
        let isBlocked = drivers.host.actors.healthProblem?.is(.nodeStandstill) == true
        drivers.control.assumeIsolated { $0.isHostBlocked = isBlocked }
    }

    /// Forwards a stage of a partition handover to the host.
    func handOver(_ partition: PartitionID, _ epoch: Epoch, _ stage: HandoverStage) {
        guard let drivers = currentDrivers else { return }
        switch stage {
        case .begin:
            let control = drivers.control
            drivers.host.handOver(
                partition, epoch,
                .begin { [weak control] in
                    guard let control else { return }
                    control.loop.post { control.assumeIsolated { $0.readyToHandOver(partition, epoch) } }
                })
            drivers.host.handOver(
                partition, epoch,
                .watchDelay { [weak control] limit in
                    guard let control else { return }
                    control.loop.post {
                        control.assumeIsolated { $0.delayHandover(partition, epoch, upTo: limit) }
                    }
                })
        case .insist: drivers.host.handOver(partition, epoch, .insist)
        case .cancel: drivers.host.handOver(partition, epoch, .cancel)
        }
    }

    /// Stops the replicas. Can be called from any thread.
    func stopReplicas() {
        guard let replicas = currentDrivers?.replicas else { return }
        replicas.loop.post { replicas.assumeIsolated { $0.stop() } }
    }

    func didRegister(_ instance: NodeIncarnation, _ map: ClusterMap) {
        currentDrivers?.replicas.assumeIsolated { $0.didRegister(instance, map) }
        currentDrivers?.gossip.assumeIsolated { $0.didRegister(instance, map) }
    }

    func mapChanged(_ map: ClusterMap) {
        guard let drivers = currentDrivers else { return }
        drivers.replicas.assumeIsolated { $0.applyMap(map) }
        drivers.carrier.assumeIsolated { $0.applyMap(map) }
        drivers.gossip.assumeIsolated { $0.applyMap(map) }
        drivers.exchange.assumeIsolated { $0.applyMap(map) }
        drivers.service.retry()
    }
}

extension LinkCloseReason {
    /// Whether a dial has reached another member than the intended one. The dialing node reports that.
    fileprivate var isOtherMember: Bool {
        switch self {
        case .refused(let refusal), .refusedByPeer(let refusal):
            refusal.code == .unexpectedNode || refusal.code == .selfConnection
        default: false
        }
    }
}
