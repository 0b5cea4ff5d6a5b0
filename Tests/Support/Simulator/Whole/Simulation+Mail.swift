import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusReplicationCore
import ApusRuntime

/// Delivers messages between partitions on different nodes, in place of `MeshCarrier`.
extension Simulation {
    func sendPendingBatches(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) {
        for (batch, done) in node.carrier.takeOutgoing() {
            checkBatchIsCommitted(batch, at: index)
            guard let owner = process.client.map?[batch.destination]?.owner,
                owner.node != Self.node(index)
            else {
                done(.unavailable)
                continue
            }
            node.carrier.nextID += 1
            let target = Self.machine(owner.node)
            node.carrier.pendingBatches[node.carrier.nextID] = (target, done)
            send(
                .mail(id: node.carrier.nextID, batch.encoded(), isAnswer: false), from: index, to: target,
                isControl: false)
        }
    }

    /// I17: a message is sent only after its record is committed.
    private func checkBatchIsCommitted(_ batch: MessageBatch, at index: Int) {
        let stream =
            [batch.flow.rawValue] + withUnsafeBytes(of: batch.destination.rawValue.bigEndian) { Array($0) }
        let posted = wholeRun?.committedState[batch.source].outboxPositions[stream] ?? 0
        if batch.lastNumber > posted {
            checker.fail(
                "I17: m\(index) sends message \(batch.lastNumber) of p\(batch.source.rawValue) to "
                    + "p\(batch.destination.rawValue), \(posted) are committed")
        }
    }

    func receiveMail(
        _ id: UInt64, _ bytes: [UInt8], isAnswer: Bool, _ line: SimulatedNetwork.DirectedLink,
        _ process: SimulatedProcess
    ) {
        guard let node = process.node else { return }
        if isAnswer {
            guard let result = try? BatchResult.decode(bytes) else {
                return checker.fail("m\(line.to) cannot read an answer of m\(line.from)")
            }
            node.carrier.pendingBatches.removeValue(forKey: id)?.done(result)
            return
        }
        guard let batch = try? MessageBatch.decode(bytes) else {
            return checker.fail("m\(line.to) cannot read messages of m\(line.from)")
        }
        let (replies, sender) = (node.replies, line.from)
        node.host.deliver(batch) { replies.add(.mail(id, $0, to: sender)) }
    }

    /// Applies a new partition map. Fails the messages and calls in flight to nodes that are down, and
    /// retries the messages for partitions that have a new remote owner.
    func updateOwners(_ map: ClusterMap, _ index: Int, _ process: SimulatedProcess) {
        guard let node = process.node else { return }
        for member in map.nodes where !member.isUp {
            failPendingBatches(Self.machine(member.id), node)
            failPeerCalls(Self.machine(member.id), at: index, isConnected: true)
        }
        for (number, partition) in map.partitions.enumerated() {
            let partitionID = PartitionID(number)
            guard let owner = partition.owner, owner.node != Self.node(index),
                node.owners[partitionID] != owner.node
            else {
                node.owners[partitionID] = partition.owner?.node
                continue
            }
            node.owners[partitionID] = owner.node
            node.host.retryMessages(to: partitionID)
        }
        retryRoutedCalls(index, process)
    }

    /// Fails the messages and calls in flight on a broken link. They may or may not have arrived.
    func handleBrokenLink(_ index: Int, _ other: Int, _ process: SimulatedProcess) {
        guard let node = process.node else { return }
        failPendingBatches(other, node)
        failPeerCalls(other, at: index, isConnected: false)
        wakeHost(index)
    }

    private func failPendingBatches(_ machine: Int, _ node: WholeNode) {
        for (id, pending) in node.carrier.pendingBatches.sorted(by: { $0.key < $1.key })
        where pending.machine == machine {
            node.carrier.pendingBatches[id] = nil
            pending.done(.unavailable)
        }
    }
}
