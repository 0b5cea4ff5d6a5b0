import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusStorage
import Logging

/// Performs the I/O of `ReplicaComparison` on the mesh event loop, and responds to other owners.
actor ComparisonDriver {
    /// The number of ticks of `ReplicaLoop` in one tick of the comparison.
    static let replicaTicks: UInt64 = 20

    nonisolated let loop: EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }
    private let store: PartitionStore
    private let transport: MeshTransport
    private let logger: Logger
    private var comparison: ReplicaComparison

    init(_ store: PartitionStore, transport: MeshTransport, logger: Logger) {
        self.store = store
        self.transport = transport
        self.logger = logger
        loop = transport.loop
        let position: ScanPosition = store.scanPosition
        comparison = ReplicaComparison(
            me: store.identity.node, partitionCount: store.identity.ring.partitionCount,
            resuming: PartitionID(position.comparedPartition), after: position.cursor)
    }

    func handleTick(_ replicas: ReplicaTable, _ map: ClusterMap) {
        let request: ReplicaComparison.Broadcast? = comparison.tick { partition in
            guard replicas.ownedEpoch(of: partition) != nil, !replicas.isDamaged(partition),
                let position = replicas[partition]?.commitPosition, let state = map[partition]
            else { return nil }
            return ReplicaComparison.Subject(commitPosition: position, nodes: Set(state.inSync.map(\.node)))
        }
        store.recordComparison(of: comparison.partition, after: comparison.cursor)
        if let request { send(request.message, to: request.nodes) }
    }

    func receive(_ bytes: [UInt8], from node: NodeID) {
        do throws(WireError) {
            try handle(ComparisonMessage.decode(bytes), from: node)
        } catch {
            logger.error("cannot decode a comparison message from node \(node.rawValue): \(error)")
        }
    }

    private func handle(_ message: ComparisonMessage, from node: NodeID) throws(WireError) {
        let partition: PartitionID = message.partition
        guard partition.rawValue < store.identity.ring.partitionCount else {
            throw .invalid("unknown partition \(partition.rawValue)")
        }
        switch message.body {
        case .request(let range):
            try store.requestDigest(of: partition, at: range.position, after: range.cursor) {
                [weak self, loop] content in
                let digest = ComparisonMessage.Digest(
                    recordHash: content.recordHash, value: content.value, nextCursor: content.nextCursor)
                let reply = ComparisonMessage(partition, .digest(range, digest))
                loop.post { [weak self] in self?.assumeIsolated { $0.send(reply, to: [node]) } }
            }
        case .digest:
            guard let verdict = comparison.receive(message, from: node) else { return }
            send(verdict.message, to: verdict.nodes)
        case .verdict(let differing): recordVerdict(on: partition, owner: node, differing: differing)
        }
    }

    private func recordVerdict(on partition: PartitionID, owner: NodeID, differing: [NodeID]) {
        let differs: Bool = !differing.isEmpty
        let isNew: Bool = differs != store.damage.differingPartitions.contains(partition)
        // A repeated difference retries a copy that has failed.
        guard isNew || differs else { return }
        store.setDiffers(differs, partition) { [logger] error in
            logger.error("cannot store the verdict or a copy of partition \(partition.rawValue): \(error)")
        }
        guard isNew else { return }
        guard differs else {
            logger.notice(
                """
                the replicas of partition \(partition.rawValue) are equal again; writes may have spread a \
                wrong value, so check the set-aside copies
                """)
            return
        }
        let names: String = differing.map { "node \($0.rawValue)" }.joined(separator: ", ")
        logger.critical(
            """
            the contents of partition \(partition.rawValue) on \(names) differ from those on its owner, node \
            \(owner.rawValue); each node sets a copy aside, unless it still has one from an earlier \
            difference; see "Replicas differ" in the recovery runbook
            """)
    }

    private func send(_ message: ComparisonMessage, to nodes: Set<NodeID>) {
        let frame = Frame(ClusterFrames.comparison, message.encoded())
        for node in nodes.sorted() {
            if node == store.identity.node {
                receive(frame.payload, from: node)
            } else {
                transport.assumeIsolated { _ = $0.send(frame, to: node, on: .data) }
            }
        }
    }
}
