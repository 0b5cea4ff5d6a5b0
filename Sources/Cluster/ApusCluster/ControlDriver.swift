import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusMesh
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// Runs this node's part of the control plane on the mesh event loop.
///
/// It performs the I/O for two state machines. `ControlServer` is this node's Raft member. `ControlClient`
/// registers the process, follows the partition map and proposes changes. On the leader, the driver also runs
/// the `Controller`.
///
/// Effects must be performed in the same order as in the simulator (`Simulation+Processes.swift`).
package actor ControlDriver {
    /// The tick interval of `ControlServer` and `ControlClient`. The election timeout is at least ten ticks.
    static let tickInterval = Duration.milliseconds(50)
    /// The Raft settings. An idle leader sends three heartbeats per minimum election timeout, and sends new
    /// entries immediately.
    static let raftSettings: Raft.Settings = {
        var settings = Raft.Settings()
        settings.heartbeatTicks = 3
        return settings
    }()

    /// The driver's dependencies and callbacks.
    struct Setup: Sendable {
        var replica: ReplicaID
        var registration: Registration
        /// The Raft state that was read from disk.
        var state: Raft.PersistentState
        var stored: StoredKnowledge
        /// Decides on failovers and placement while this node is the Raft leader. If nil, the operator must
        /// make these decisions.
        var controller: Controller?
        var seed: UInt64
        var logger: Logger
        /// Persists a newly issued incarnation. Called on a thread that may block.
        var persistIncarnation: @Sendable (NodeIncarnation) throws -> Void
        var saveKnowledge: @Sendable (ClusterKnowledge.Record) throws -> Void
        /// Called when the process has registered with the control plane. Receives the current map, because
        /// `onMap` reports only later changes.
        var onRegistered: @Sendable (NodeIncarnation, ClusterMap) -> Void
        var onMap: @Sendable (ClusterMap) -> Void
        /// Called when the handover of a local partition advances or is cancelled.
        var onHandover: @Sendable (PartitionID, Epoch, HandoverStage) -> Void
        /// Called at most once, when the process must stop.
        var onFailure: @Sendable (MemberFailure) -> Void
    }

    private enum Packet {
        case request(ControlRequest)
        case reply(ControlReply)
    }

    package nonisolated let maps = MapCache()
    nonisolated let loop: EventLoop
    package nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    let transport: MeshTransport
    let setup: Setup
    var server: ControlServer
    var client: ControlClient
    var controller: Controller?
    var knowledge: ClusterKnowledge
    let knowledgeWriter: KnowledgeWriter
    private let writer: ConsensusWriter
    private let clock = SystemClock()
    private var proposals: [UInt64: @Sendable ([Outcome]?) -> Void] = [:]
    private var voterChanges: [UInt64: @Sendable (Bool) -> Void] = [:]
    private var nextToken: UInt64 = 1
    /// Messages between this node's own client and server, which bypass the mesh.
    private var localMessages: [Packet] = []
    /// The peers to which a send has failed since the last tick.
    private var unreachablePeers: Set<ControlPeer> = []
    weak var gossip: GossipDriver?
    /// The nodes that are currently connected on the control lane.
    var connectedNodes: Set<NodeID> = []
    /// Nodes that refused the latest connection attempt to their advertised address.
    private(set) var nodesRefusingConnections: Set<NodeID> = []
    private var timer: MeshTimer?
    private(set) var hasEnded = false
    /// Whether the process is shutting down, in which case being declared down is not a failure.
    var isLeaving = false
    var announcesShutdown = false
    /// Whether a thread that runs this node's actors is blocked.
    var isHostBlocked: Bool = false
    var failovers: FailoverTracker

    /// Creates a driver. `store` must be the store from which `setup.state` was read.
    init(_ setup: Setup, store: sending ConsensusStore, transport: MeshTransport) throws {
        self.setup = setup
        self.transport = transport
        loop = transport.loop
        controller = setup.controller
        failovers = FailoverTracker(me: setup.replica.node)
        server = try ControlServer(
            id: setup.replica, state: setup.state, settings: Self.raftSettings, seed: setup.seed)
        let address = MeshAddress(setup.registration.profile.meshAddress)
        knowledge = ClusterKnowledge(of: setup.replica.node, at: address, stored: setup.stored)
        knowledgeWriter = KnowledgeWriter(logger: setup.logger, write: setup.saveKnowledge)
        client = ControlClient(
            registration: setup.registration, voters: knowledge.voters(group: server.raft.configuration),
            seed: setup.seed)
        let back = LoopCallback()
        writer = ConsensusWriter(
            store, onPersisted: { number in back.call { $0.didPersistWrite(number) } },
            onFailure: { failure in back.call { $0.fail(failure) } })
        back.driver = self
    }

    /// Returns the Raft leader, if this node knows it.
    package func leader() -> NodeID? { server.raft.leader?.node }

    package func timeWithoutMajority() -> Duration? {
        let silence = Self.tickInterval * client.silentTicks
        if knowledge.isRemembered { return silence }
        // Also report lost contact if registration has had no response for two seconds. Until registration,
        // the map may come from a voter without a leader.
        return client.isIsolated || client.instance == nil && silence >= .seconds(2) ? silence : nil
    }

    /// Sets the failure detector. This node's heartbeats report the peers that the detector suspects, and the
    /// detector gossips this node's health.
    func connect(to gossip: GossipDriver) { self.gossip = gossip }

    var localNode: NodeID { setup.replica.node }
    var time: Timestamp { clock.reading().wall }

    /// This process's incarnation, or nil until it has registered.
    package var instance: NodeIncarnation? { client.instance }
    package var isLeader: Bool { server.isLeader }

    func start() {
        updateMesh()
        if let map = knowledge.reportedMap { publish(map) }
        timer = transport.tick(self, every: Self.tickInterval) { $0.handleTick() }
    }

    /// Stops processing messages and waits for pending disk writes.
    func stop() async {
        end()
        await writer.close()
        await knowledgeWriter.flush()
    }

    private func end() {
        hasEnded = true
        if let timer { transport.assumeIsolated { $0.cancel(timer) } }
        timer = nil
        for token in proposals.keys.sorted() { proposals.removeValue(forKey: token)?(nil) }
        for token in voterChanges.keys.sorted() { voterChanges.removeValue(forKey: token)?(false) }
    }

    private var wasRemoved: Bool {
        guard let map = client.map else { return false }
        return map[localNode] == nil && localNode <= map.highestRemovedNode
    }

    func fail(_ failure: MemberFailure) {
        guard !hasEnded else { return }
        end()
        if isLeaving, case .refused = failure { return }
        setup.logger.log(level: failure.isRemoval ? .notice : .critical, "stopping this node: \(failure)")
        setup.onFailure(failure)
    }

    // MARK: Proposals

    /// Submits commands to the leader and returns their outcomes.
    ///
    /// - Throws: `.unknownOutcome` if the commands may or may not have been applied, or `.stopped`.
    package func propose(_ commands: [Command]) async throws(ControlFailure) -> [Outcome] {
        let outcomes = await withCheckedContinuation { continuation in
            propose(commands) { continuation.resume(returning: $0) }
        }
        guard let outcomes else { throw hasEnded ? .stopped : .unknownOutcome }
        return outcomes
    }

    /// Submits commands to the Raft leader, and calls `then` once on the mesh event loop. `then` receives
    /// their outcomes, or nil if the outcome is unknown or the driver has stopped.
    func propose(_ commands: [Command], then: @escaping @Sendable ([Outcome]?) -> Void) {
        guard !hasEnded else { return then(nil) }
        let token = allocateToken()
        proposals[token] = then
        perform(client.handle(.propose(token: token, commands)))
        deliverLocalMessages()
    }

    /// Requests a Raft membership change, and calls `then` once on the mesh event loop. `then` receives
    /// whether the change was confirmed.
    func changeVoters(_ change: Raft.Change, then: @escaping @Sendable (Bool) -> Void) {
        guard !hasEnded else { return then(false) }
        let token = allocateToken()
        voterChanges[token] = then
        perform(client.handle(.changeVoters(token: token, change)))
        deliverLocalMessages()
    }

    func transferLeadership(to voter: ReplicaID) {
        perform(server.handle(.handOver(to: voter), time: time))
        deliverLocalMessages()
    }

    private func allocateToken() -> UInt64 {
        defer { nextToken += 1 }
        return nextToken
    }

    // MARK: Events

    private func handleTick() {
        guard !hasEnded else { return }
        // Report the peers to which a send failed, so that the client does not wait for their replies.
        for peer in unreachablePeers.sorted() { perform(client.handle(.gone(peer))) }
        unreachablePeers.removeAll()
        collectObservations()
        perform(client.handle(.tick))
        perform(server.handle(.tick, time: time))
        deliverLocalMessages()
        runController()
        maps.isIsolated.store(isIsolated, ordering: .relaxed)
        maps.isConfirmed.store(client.instance != nil && !client.isIsolated, ordering: .relaxed)
        checkReadiness()
        reportFailovers()
        reportLostPeers()
    }

    func receive(_ frame: Frame, from peer: MeshPeer) {
        guard !hasEnded else { return replyNotLeader(frame, from: peer) }
        let from = ControlPeer(rawValue: peer.node.rawValue)
        do {
            switch frame.kind {
            case ClusterFrames.controlRequest:
                let request = try ControlRequest.decode(frame.payload)
                if let reply = client.reply(toSearch: request) {
                    send(Frame(ClusterFrames.controlReply, reply.encoded()), to: peer.node)
                } else {
                    perform(server.handle(.request(request, from: from), time: time))
                }
            case ClusterFrames.controlReply:
                perform(client.handle(.reply(try ControlReply.decode(frame.payload), from: from)))
            default:
                let message = try Raft.Message.decode(frame.payload)
                // Ignore messages whose sender or recipient has the wrong store ID, because a node with a
                // different disk is a different Raft member (R12).
                guard message.to == setup.replica, message.from.node == peer.node,
                    message.from.store == peer.store
                else { break }
                perform(server.handle(.raft(message), time: time))
            }
        } catch {
            setup.logger.error("cannot decode a message from node \(peer.node.rawValue): \(error)")
        }
        deliverLocalMessages()
    }

    /// Called when the control lane to a node connects.
    func peerConnected(_ node: NodeID) {
        connectedNodes.insert(node)
        client.connectedPeers.insert(ControlPeer(rawValue: node.rawValue))
        nodesRefusingConnections.remove(node)
    }

    func dialFailed(_ node: NodeID, at address: MeshAddress, _ reason: LinkCloseReason) {
        guard knowledge.map?[node]?.peer?.address == address else { return }
        if reason.isConnectionRefused {
            nodesRefusingConnections.insert(node)
        } else {
            nodesRefusingConnections.remove(node)
        }
    }

    /// Called when the control lane to a node disconnects.
    func peerDisconnected(_ node: NodeID) {
        guard !hasEnded else { return }
        connectedNodes.remove(node)
        failovers.recordDisconnect(from: node)
        let peer = ControlPeer(rawValue: node.rawValue)
        client.connectedPeers.remove(peer)
        perform(client.handle(.gone(peer)))
        perform(server.handle(.gone(peer), time: time))
        deliverLocalMessages()
    }

    private func didPersistWrite(_ number: UInt64) {
        guard !hasEnded else { return }
        perform(server.handle(.persisted(number), time: time))
        deliverLocalMessages()
    }

    private func didPersistIncarnation(_ instance: NodeIncarnation) {
        guard !hasEnded else { return }
        transport.assumeIsolated { $0.adoptIncarnation(instance.incarnation) }
        perform(client.handle(.incarnationPersisted))
        deliverLocalMessages()
    }

    /// Delivers the queued messages between this node's `ControlClient` and `ControlServer`, including any
    /// that the delivery produces.
    func deliverLocalMessages() {
        while !localMessages.isEmpty, !hasEnded {
            let packets = localMessages
            localMessages = []
            let peer = ControlPeer(rawValue: localNode.rawValue)
            for packet in packets {
                switch packet {
                case .request(let request):
                    perform(server.handle(.request(request, from: peer), time: time))
                case .reply(let reply): perform(client.handle(.reply(reply, from: peer)))
                }
            }
        }
    }

    // MARK: Effects

    private func perform(_ output: ControlServer.Output) {
        guard !hasEnded else { return }
        if let error = output.unknownFormat {
            return fail(.store(.unknownFormat(what: "the control log", detail: "\(error)")))
        }
        if let fault = output.fault { return fail(.consensus("\(fault)")) }
        if !output.writes.isEmpty { writer.append(output.writes) }
        for message in output.messages {
            send(Frame(ClusterFrames.raft, message.encoded()), to: message.to.node)
        }
        for (peer, reply) in output.replies {
            let node = NodeID(rawValue: peer.rawValue)
            if node == localNode {
                localMessages.append(.reply(reply))
            } else {
                send(Frame(ClusterFrames.controlReply, reply.encoded()), to: node)
            }
        }
        if let leader = output.newLeader { perform(client.handle(.elected(leader))) }
        if output.hasMapChanged, let map = server.state.map { perform(client.handle(.applied(map))) }
    }

    func perform(_ effects: [ControlClient.Effect]) {
        for effect in effects {
            guard !hasEnded else { return }
            switch effect {
            case .send(let request, let peer): sendRequest(request, peer)
            case .persistIncarnation(let instance): persist(instance)
            case .registered(let instance):
                setup.logger.info("registered as \(instance)")
                applyMap()
                if let map = client.map { setup.onRegistered(instance, map) }
            case .mapChanged: applyMap()
            case .handOver(let partition, let epoch, let stage): setup.onHandover(partition, epoch, stage)
            case .refused(.unknownNode) where wasRemoved && !isLeaving:
                fail(.removed("node \(localNode.rawValue) was removed from the cluster"))
            case .refused(let refusal): fail(.refused(refusal))
            case .contradiction(let reason): fail(.contradiction(reason))
            case .outcomes(let token, let outcomes): proposals.removeValue(forKey: token)?(outcomes)
            case .votersChanged(let token): voterChanges.removeValue(forKey: token)?(true)
            case .unknown(let token):
                proposals.removeValue(forKey: token)?(nil)
                voterChanges.removeValue(forKey: token)?(false)
            }
        }
    }

    private func sendRequest(_ request: ControlRequest, _ peer: ControlPeer) {
        let node = NodeID(rawValue: peer.rawValue)
        if node == localNode { return localMessages.append(.request(request)) }
        if !send(Frame(ClusterFrames.controlRequest, request.encoded()), to: node) {
            unreachablePeers.insert(peer)
        }
    }

    @discardableResult
    func send(_ frame: Frame, to node: NodeID) -> Bool {
        transport.assumeIsolated { $0.send(frame, to: node, on: .control) } == .queued
    }

    private func persist(_ instance: NodeIncarnation) {
        let back = LoopCallback(self)
        writer.perform { [setup] in
            do {
                try setup.persistIncarnation(instance)
                back.call { $0.didPersistIncarnation(instance) }
            } catch {
                back.call { $0.fail(.identity("\(error)")) }
            }
        }
    }
}

/// Posts callbacks from the disk queue to the driver's event loop.
///
/// `@unchecked Sendable`: `driver` is set once, before the first call.
private final class LoopCallback: @unchecked Sendable {
    weak var driver: ControlDriver?

    init(_ driver: ControlDriver? = nil) { self.driver = driver }

    func call(_ body: @escaping @Sendable (isolated ControlDriver) -> Void) {
        guard let driver else { return }
        driver.loop.post { driver.assumeIsolated { body($0) } }
    }
}

extension MeshTransport {
    /// Calls `body` at every interval while `driver` exists. The caller and `driver` must run on the loop.
    nonisolated func tick<Driver: Actor>(
        _ driver: Driver, every interval: Duration, _ body: @escaping @Sendable (isolated Driver) -> Void
    ) -> MeshTimer? {
        assumeIsolated {
            $0.schedule(after: interval, every: interval) { [weak driver] _ in driver?.assumeIsolated(body) }
        }
    }
}
