import ApusBase
import ApusClusterCore
import ApusMesh
import ApusStorage
import Dispatch
import Logging
import Synchronization

/// Upgrades the cluster's format version once all members support a newer one. Performs the I/O for the
/// `FormatUpgrade` state machine, on the mesh event loop. The same frames carry each node's `NodeReport`.
package actor FormatDriver {
    private static let tickInterval = Duration.milliseconds(200)
    /// The interval between two measurements of the replicas' size, which examine every state store.
    private static let measurementTicks: Int = 15
    private static let measurementQueue: DispatchQueue = DispatchQueue(label: "apus.disk-usage")

    nonisolated let loop: EventLoop
    package nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    /// The upgrade state machine, which tracks the release that each member runs.
    package private(set) var upgrade: FormatUpgrade
    private let control: ControlDriver
    private let transport: MeshTransport
    private let store: PartitionStore
    private let logger: Logger
    private var timer: MeshTimer?
    private var lastVersion: FormatVersion?
    /// The SQLite version that each peer last reported.
    private var sqliteVersions: [NodeID: String] = [:]
    private var report: NodeReport = NodeReport()
    /// Nil while a measurement is in progress.
    private var ticksUntilMeasurement: Int? = 1
    private var eraSurvey: FirstEraSurvey = FirstEraSurvey()
    private var isReadingEras: Bool = false

    /// Creates a driver. `automatic` is the newest format version that the cluster may reach without an
    /// operator's command.
    init(_ control: ControlDriver, store: PartitionStore, automatic: FormatVersion, logger: Logger) {
        self.control = control
        self.store = store
        self.logger = logger
        transport = control.transport
        loop = control.loop
        upgrade = FormatUpgrade(
            me: store.identity.node,
            status: FormatStatus(
                release: ApusBase.Release.version, supported: .current, automatic: automatic,
                marked: store.markedVersion ?? .oldestWritable))
        upgrade.setSQLiteVersion(Connection.libraryVersion)
    }

    func start() {
        timer = transport.tick(self, every: Self.tickInterval) { $0.handleTick() }
    }

    func stop() {
        if let timer { transport.assumeIsolated { $0.cancel(timer) } }
        timer = nil
    }

    /// Starts upgrading the cluster to the newest format version that all members support.
    package func requestUpgrade() { upgrade.request() }

    func receive(_ frame: Frame, from peer: MeshPeer) {
        do {
            let status = try FormatStatus.decode(frame.payload)
            upgrade.receive(status, from: peer.node, over: Self.link(peer))
            if let version = status.sqliteVersion { compareSQLiteVersion(version, of: peer.node) }
        } catch {
            logger.error("cannot decode the format status of node \(peer.node.rawValue): \(error)")
        }
    }

    /// Warns once if a peer has another SQLite, because a failover can then change how an actor's SQL runs.
    private func compareSQLiteVersion(_ version: String, of node: NodeID) {
        let previous = sqliteVersions.updateValue(version, forKey: node)
        guard version != previous, version != Connection.libraryVersion else { return }
        logger.warning(
            """
            node \(node.rawValue) has SQLite \(version), but this node has \(Connection.libraryVersion); \
            SQL that works on one node can fail on the other, so install the same version on both
            """)
    }

    private static func link(_ peer: MeshPeer) -> FormatUpgrade.Link {
        FormatUpgrade.Link(store: peer.store, process: peer.process)
    }

    private func handleTick() {
        guard let map = control.maps.map, !control.assumeIsolated({ $0.hasEnded }) else { return }
        if let lastVersion, lastVersion < map.formatVersion {
            logger.notice("the cluster's format version was raised to \(map.formatVersion)")
        }
        lastVersion = map.formatVersion
        upgrade.recordMarkedVersion(store.markedVersion ?? .oldestWritable)
        upgrade.setLowOnDisk(store.isLowOnDisk)
        updateReport(map)
        if upgrade.needsFirstEra(in: map) { updateFirstEra(map) }
        let isLeader = control.assumeIsolated { $0.isLeader }
        let effects = upgrade.tick(map, isLeader: isLeader) { [transport] node in
            transport.assumeIsolated { $0.peer(node, on: .control) }.map { Self.link($0) }
        }
        for effect in effects { perform(effect) }
        control.maps.setLowOnDisk(upgrade.partitionsLowOnDisk(in: map))
    }

    private func updateReport(_ map: ClusterMap) {
        ticksUntilMeasurement? -= 1
        if ticksUntilMeasurement == 0 { measure(map) }
        report.rejectedPartitions = Array(
            store.partitionsLackingSpace().prefix(NodeReport.listedPartitionsMax))
        report.lostPeers = control.maps.lostPeers.withLock { $0 }
        let damaged: [PartitionID] = store.damage.reasons.keys.sorted()
        report.damagedCount = damaged.count
        report.damagedPartitions = Array(damaged.prefix(NodeReport.listedPartitionsMax))
        report.repairedCount = store.damage.replacedCount
        report.setAsideCount = store.oldCopies.setAsidePaths.count
        report.differingPartitions = Array(
            store.damage.differingPartitions.sorted().prefix(NodeReport.listedPartitionsMax))
        upgrade.setReport(report)
        let space = upgrade.spaceLimits(in: map)
        control.maps.space.withLock { $0 = space }
    }

    /// Reports the first era once this node has read all its replicas, including any that arrive later.
    private func updateFirstEra(_ map: ClusterMap) {
        let partitions: [PartitionID] = map.partitions.indices
            .filter { map.partitions[$0].inSync.includes(store.identity.node) }
            .map { PartitionID($0) }
        let era: MessageEra? = eraSurvey.result(for: partitions)
        upgrade.setFirstEra(era)
        guard era == nil, !isReadingEras else { return }
        isReadingEras = true
        Self.measurementQueue.async { [weak self, store, loop, eraSurvey] in
            var survey: FirstEraSurvey = eraSurvey
            survey.read(partitions, from: store)
            guard let self else { return }
            loop.post { [survey] in
                self.assumeIsolated { driver in
                    driver.eraSurvey = survey
                    driver.isReadingEras = false
                }
            }
        }
    }

    private func measure(_ map: ClusterMap) {
        ticksUntilMeasurement = nil
        let node = store.identity.node
        let partitions = map.partitions.indices.filter { number in
            map.partitions[number].inSync.contains { $0.node == node }
        }
        Self.measurementQueue.async { [weak self, store, loop] in
            let usage = store.measureUsage(of: partitions)
            guard let self else { return }
            loop.post {
                self.assumeIsolated { driver in
                    driver.report.replicaCount = partitions.count
                    driver.report.dataBytes = min(usage.dataBytes, NodeReport.bytesMax)
                    driver.report.spareBytes = min(usage.spareBytes, NodeReport.bytesMax)
                    driver.ticksUntilMeasurement = Self.measurementTicks
                }
            }
        }
    }

    private func perform(_ effect: FormatUpgrade.Effect) {
        switch effect {
        case .send(let status, let node):
            let frame = Frame(ClusterFrames.formatStatus, status.encoded())
            transport.assumeIsolated { _ = $0.send(frame, to: node, on: .control) }
        case .mark(let version):
            // Blocking the event loop is acceptable here: this is one small synced write per format upgrade.
            do throws(StoreError) {
                try store.mark(with: version)
            } catch {
                guard error != .closed else { return }
                let failure = MemberFailure.store(error)
                control.assumeIsolated { $0.fail(failure) }
            }
        case .propose(let commands): control.assumeIsolated { $0.propose(commands) { _ in } }
        }
    }
}
