import ApusBase
import ApusReplicationCore

/// Asks the owners to release the local copies of partitions that have moved, and responds to such requests
/// (R21). `Replica+Release.swift` has the rules for one partition.
///
/// A request has one `confirm` message for each partition. The response describes the owner's logs, and
/// repeats the messages of the released partitions. The driver must finish the current round before it sends
/// either frame, so that earlier acknowledgements and appends arrive first.
package struct ReplicaRelease: Sendable {
    private static let partitionsPerRequestMax: Int = 256
    private static let unusedRound: UInt64 = .max

    /// The number of the latest requests. Responses to earlier requests are ignored.
    private var round: UInt64 = 0

    package init() {}

    /// Returns a request for each owner of a partition whose local copy is no longer needed.
    package mutating func requests(
        for process: inout ProcessReplicas, in map: ClusterMap, now: UInt64
    ) -> [(owner: NodeID, frame: ReplicationFrame)] {
        round += 1
        let node = process.localInstance.node
        var groups: [NodeID: [ReplicationFrame.Group]] = [:]
        for (number, state) in map.partitions.enumerated() where !state.includes(node) {
            let partition = PartitionID(number)
            guard let owner = state.owner?.node, !state.targets.contains(node), !map.isAtRisk(state),
                process.replicas[partition]?.isSurplus == true,
                groups[owner, default: []].count < Self.partitionsPerRequestMax
            else { continue }
            process.handle(.releaseRequested, of: partition, now: now)
            let request = ReplicaMessage.confirm(epoch: state.epoch, round: round)
            groups[owner, default: []].append(.init(partition: partition, message: request))
        }
        return groups.sorted { $0.key < $1.key }.map { ($0.key, ReplicationFrame($0.value)) }
    }

    /// Returns a request that only makes the owner of `epoch` describe its log.
    package static func logRequest(for partition: PartitionID, in epoch: Epoch) -> ReplicationFrame {
        ReplicationFrame([.init(partition: partition, message: .confirm(epoch: epoch, round: unusedRound))])
    }

    /// Returns the owner's response, or nil if it serves none of the partitions.
    package static func response(
        to request: ReplicationFrame, from node: NodeID, replicas: ReplicaTable
    ) -> ReplicationFrame? {
        var groups: [ReplicationFrame.Group] = []
        for group in request.groups.prefix(partitionsPerRequestMax) {
            guard case .confirm(let epoch, _) = group.message, let replica = replicas[group.partition],
                replica.servingEpoch == epoch
            else { continue }
            if let missed = replica.missedLogCheck {
                groups.append(.init(partition: group.partition, message: .missedLogCheck(missed)))
            }
            groups.append(.init(partition: group.partition, message: replica.logDescription))
            if replica.mayRelease(node, in: epoch) { groups.append(group) }
        }
        return groups.isEmpty ? nil : ReplicationFrame(groups)
    }

    package func receive(
        _ response: ReplicationFrame, from owner: NodeIncarnation, into process: inout ProcessReplicas,
        now: UInt64
    ) {
        for group in response.groups {
            switch group.message {
            case .ownerLog, .missedLogCheck:
                process.handle(.received(group.message, from: owner), of: group.partition, now: now)
            case .confirm(let epoch, round): process.handle(.released(epoch), of: group.partition, now: now)
            default: break
            }
        }
    }
}
