import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusRuntime
import Logging

/// Sends batches of actor messages to partitions on other nodes, and delivers incoming batches to the local
/// host. Shards call `sendBatch` on their threads; everything else runs on the mesh event loop.
actor MeshCarrier: PartitionCarrier {
    /// The maximum number of batches in flight to one node.
    static let batchesMax = 4_096

    private struct PendingBatch {
        var node: NodeID
        var completion: @Sendable (BatchResult) -> Void
    }

    nonisolated let loop: EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }
    private let transport: MeshTransport
    private let maps: MapCache
    private let localNode: NodeID
    private let logger: Logger
    private var host: (any PartitionHost)?
    private var pendingBatches: [UInt64: PendingBatch] = [:]
    private var pendingCounts: [NodeID: Int] = [:]
    private var nextID: UInt64
    private var owners: [NodeID?] = []

    init(_ transport: MeshTransport, maps: MapCache, me: NodeID, seed: UInt64, logger: Logger) {
        self.transport = transport
        loop = transport.loop
        self.maps = maps
        self.localNode = me
        self.logger = logger
        // Start at a random ID, so that a late response to a batch sent before a restart cannot match a new
        // batch.
        nextID = seed << 24
    }

    /// Sets the host that receives the batches for this node's partitions.
    func setHost(_ host: any PartitionHost) { self.host = host }

    // MARK: Sending

    nonisolated func sendBatch(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        loop.post { self.assumeIsolated { $0.send(batch, done) } }
    }

    private func send(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        guard host != nil, let node = maps.owner(of: batch.destination), node != localNode,
            pendingCounts[node, default: 0] < Self.batchesMax
        else { return done(.unavailable) }
        nextID += 1
        let frame = Frame(ClusterFrames.messages, MessageBatchFrame(id: nextID, batch.encoded()).encoded())
        let outcome = transport.assumeIsolated { $0.send(frame, to: node, on: .data) }
        if case .invalid(let reason) = outcome { logger.error("cannot send actor messages: \(reason)") }
        guard outcome == .queued else { return done(.unavailable) }
        pendingBatches[nextID] = PendingBatch(node: node, completion: done)
        pendingCounts[node, default: 0] += 1
    }

    private func finish(_ id: UInt64, _ result: BatchResult) {
        guard let batch = pendingBatches.removeValue(forKey: id) else { return }
        pendingCounts[batch.node, default: 1] -= 1
        batch.completion(result)
    }

    // MARK: Mesh and map events

    func receive(_ frame: Frame, from node: NodeID) {
        do throws(WireError) {
            let mail = try MessageBatchFrame.decode(frame.payload)
            if frame.kind == ClusterFrames.messages {
                deliver(try MessageBatch.decode(mail.bytes), mail.id, from: node)
            } else if pendingBatches[mail.id]?.node == node {
                finish(mail.id, try BatchResult.decode(mail.bytes))
            }
        } catch {
            logger.error("cannot decode actor messages from node \(node.rawValue): \(error)")
        }
    }

    private func deliver(_ batch: MessageBatch, _ id: UInt64, from node: NodeID) {
        guard let host else { return }
        host.deliver(batch) { [loop] result in
            loop.post { self.assumeIsolated { $0.sendResult(id, result, to: node) } }
        }
    }

    private func sendResult(_ id: UInt64, _ result: BatchResult, to node: NodeID) {
        let frame = Frame(
            ClusterFrames.messagesResponse, MessageBatchFrame(id: id, result.encoded()).encoded())
        guard transport.assumeIsolated({ $0.send(frame, to: node, on: .data) }) == .full else { return }
        // The send queue is full. Retry later, because the node that sent the batch would otherwise wait
        // forever for the result.
        transport.assumeIsolated { transport in
            _ = transport.schedule(after: .milliseconds(50)) { [weak self] _ in
                self?.assumeIsolated { $0.sendResult(id, result, to: node) }
            }
        }
    }

    func peerDisconnected(_ node: NodeID) {
        for id in pendingBatches.keys.sorted() where pendingBatches[id]?.node == node {
            finish(id, .unavailable)
        }
    }

    /// Fails the pending batches that were sent to nodes that are not up. Also asks the host to retry the
    /// messages for each partition that has a new remote owner.
    func applyMap(_ map: ClusterMap) {
        // Do not wait for the connection to an unresponsive node to time out. That takes seconds, during
        // which each pending batch blocks later messages between its two partitions.
        for node in map.nodes where !node.isUp && pendingCounts[node.id, default: 0] > 0 {
            peerDisconnected(node.id)
        }
        let now = map.partitions.map { $0.owner?.node }
        for (number, owner) in now.enumerated() where owner != nil && owner != localNode {
            if owners.count <= number || owners[number] != owner {
                host?.retryMessages(to: PartitionID(number))
            }
        }
        owners = now
    }

    func stop() {
        host = nil
        for id in pendingBatches.keys.sorted() { finish(id, .unavailable) }
    }
}
