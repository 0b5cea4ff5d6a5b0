import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusMesh
import ApusRuntime
import Logging

/// Runs the `Swim` failure detector on the mesh event loop.
///
/// Gossip uses the control lane, whose frames are small and never queue behind a snapshot. The partition map
/// defines the members, and the mesh stays connected to all of them. The driver neither sends nor responds
/// until the process has registered, because messages need an incarnation.
package actor GossipDriver {
    nonisolated let loop: EventLoop
    package nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    private let transport: MeshTransport
    private let settings: SwimSettings
    private let seed: UInt64
    private let logger: Logger
    private let clock = SystemClock()
    private var swim: Swim?
    private var timer: MeshTimer?
    private var listedMembers: [Swim.ListedNode] = []
    private var mapVersion: UInt64 = 0
    private var hasEnded = false

    /// This node's health score, from 0 (healthy) to 8 (`NodeMeta.health`). Changes are gossiped promptly.
    package var health: UInt8 = 0
    /// The size of the records that are queued on this node, in KiB.
    package var backlogKiB: UInt32 = 0

    init(_ transport: MeshTransport, settings: SwimSettings, seed: UInt64, logger: Logger) {
        self.transport = transport
        loop = transport.loop
        self.settings = settings
        self.seed = seed
        self.logger = logger
    }

    // MARK: Queries

    /// Returns this node's view of the other members, which is empty until the process has registered.
    package func views() -> [NodeID: MemberView] {
        swim?.views(now: EventLoop.now, wall: clock.reading().wall) ?? [:]
    }

    /// Returns whether this node suspects the given incarnation of having failed.
    func isSuspected(_ node: NodeID, _ incarnation: Incarnation) -> Bool {
        swim?.isSuspected(node, incarnation) ?? false
    }

    // MARK: Events

    /// Starts gossiping after registration. Applies `map` immediately, because the map may not change again
    /// for a long time.
    func didRegister(_ instance: NodeIncarnation, _ map: ClusterMap) {
        guard !hasEnded, swim == nil else { return }
        swim = Swim(instance.node, instance.incarnation, settings: settings, seed: seed, now: EventLoop.now)
        timer = transport.tick(self, every: settings.tickInterval) { $0.handleTick() }
        applyMap(map)
    }

    func applyMap(_ map: ClusterMap) {
        guard swim != nil else { return }
        mapVersion = map.version.rawValue
        // List each node's persisted incarnation, because a process does not use a newly issued incarnation
        // until it has persisted it.
        let nodes = map.nodes.map { Swim.ListedNode($0.id, $0.disk.persistedIncarnation, isUp: $0.isUp) }
        guard nodes != listedMembers else { return }
        listedMembers = nodes
        handle(.members(nodes))
    }

    func receive(_ frame: Frame, from peer: MeshPeer) {
        guard swim != nil else { return }
        do throws(WireError) {
            let message = try SwimMessage.decode(frame.payload)
            // Ignore a message whose sender differs from the connection's peer.
            guard message.sender.node == peer.node, message.sender.incarnation == peer.incarnation else {
                return
            }
            handle(.message(message))
        } catch {
            logger.error("cannot decode gossip from node \(peer.node.rawValue): \(error)")
        }
    }

    /// Called when the control lane to a node connects or disconnects.
    func linkChanged(_ node: NodeID) { handle(.linkChanged(node)) }

    private func handleTick() {
        handle(.facts(mapVersion: mapVersion, health: health, backlog: backlogKiB))
        handle(.tick)
    }

    /// Stops gossiping. If `announcesShutdown` is true, it first announces that this node is leaving.
    func stop(announcingShutdown announcesShutdown: Bool) {
        if announcesShutdown { handle(.leave) }
        hasEnded = true
        if let timer { transport.assumeIsolated { $0.cancel(timer) } }
        timer = nil
        swim = nil
    }

    // MARK: Effects

    private func handle(_ event: Swim.Event) {
        for effect in swim?.handle(event, now: EventLoop.now) ?? [] { perform(effect) }
    }

    private func perform(_ effect: Swim.Effect) {
        switch effect {
        case .send(let message, let node):
            let frame = Frame(ClusterFrames.gossip, message.encoded())
            // Ignore a failed send, because the gossip protocol tolerates packet loss.
            transport.assumeIsolated { _ = $0.send(frame, to: node, on: .control) }
        case .changed(let node, let status):
            let level: Logger.Level = status.state == .unreachable ? .warning : .info
            logger.log(level: level, "node \(node.rawValue) appears to be \(status.state)")
        case .accused(let accuser):
            let name = accuser.map { "node \($0.rawValue)" } ?? "another node"
            logger.info("\(name) suspected this node of having failed; refuting")
        case .isolationChanged(let isIsolated):
            logger.warning(
                isIsolated ? "no other node is responding" : "other nodes are responding again")
        case .stalled(let duration): logger.warning("this process was suspended for \(duration)")
        case .succeeded(let incarnation):
            logger.warning("other nodes know a later incarnation (\(incarnation.rawValue)) of this node")
        }
    }
}
