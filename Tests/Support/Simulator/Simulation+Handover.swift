import ApusBase
import ApusClusterCore
import ApusRuntime

/// Partition handovers, as `ControlDriver` and `MeshEventRouter` perform them.
extension Simulation {
    /// Notifies the process's host that a partition handover has reached `stage`.
    func handOver(
        _ partition: PartitionID, _ epoch: Epoch, _ stage: HandoverStage, _ index: Int,
        _ process: SimulatedProcess
    ) {
        addTrace("m\(index): handover of p\(partition.rawValue) in epoch \(epoch.rawValue): \(stage)")
        if stage == .begin { report.handovers += 1 }
        if let node = process.node {
            switch stage {
            case .begin:
                let replies = node.replies
                node.host.handOver(
                    partition, epoch, .begin { replies.add(.handedOver(partition, epoch)) })
            case .insist: node.host.handOver(partition, epoch, .insist)
            case .cancel: node.host.handOver(partition, epoch, .cancel)
            }
            return wakeHost(index)
        }
        guard process.hosts[partition]?.epoch == epoch else { return }
        process.hosts[partition]?.isHandingOver = stage != .cancel
        endHandover(partition, epoch, index, process)
    }

    /// Reports a counter as ready for handover once it has sent all of its responses.
    func endHandover(
        _ partition: PartitionID, _ epoch: Epoch, _ index: Int, _ process: SimulatedProcess
    ) {
        guard let host = process.hosts[partition], host.isHandingOver, host.gatedReplies.isEmpty,
            host.reads.isEmpty
        else { return }
        performEffects(process.client.handle(.readyToHandOver(partition, epoch)), at: index)
    }
}
