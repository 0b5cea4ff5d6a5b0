import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// A mock environment that only records its calls.
final class RecordingEnvironment: ReplicaEnvironment {
    private(set) var calls: [String] = []
    /// The most recently proposed requests, so that a test can respond to them.
    private(set) var requests: [MembershipRequest] = []

    func takeCalls() -> [String] {
        defer { calls = [] }
        return calls
    }

    private func recordCall(_ call: String, _ partition: PartitionID) {
        calls.append("\(call) p\(partition.rawValue)")
    }

    func write(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64) {
        for (partition, write) in writes {
            switch write {
            case .adopt(let epoch): recordCall("adopt \(epoch.rawValue)", partition)
            case .truncate(let position): recordCall("truncate \(position.rawValue)", partition)
            case .append(let records): recordCall("append \(records.map(\.mark))", partition)
            }
        }
    }

    func readLog(
        of partition: PartitionID, for replica: ReplicaID, after position: LogPosition, bytesMax: Int
    ) { recordCall("read", partition) }

    func apply(_ committed: [(partition: PartitionID, position: LogPosition)]) {
        for (partition, position) in committed { recordCall("apply \(position.rawValue)", partition) }
    }

    func saveTail(of partition: PartitionID, after position: LogPosition, through last: LogPosition) {
        recordCall("save tail", partition)
    }

    func reportDamage(_ partition: PartitionID, _ reason: String) { recordCall("damaged", partition) }

    func send(_ frame: ReplicationFrame, to node: NodeID) { calls.append("send to n\(node.rawValue)") }

    func sendSnapshot(
        of partition: PartitionID, to replica: ReplicaID, in epoch: Epoch, epochs: [EpochStart]
    ) { recordCall("snapshot in \(epoch.rawValue)", partition) }

    func installSnapshot(of partition: PartitionID, oldCopy disposal: CopyDisposal) {
        recordCall("install", partition)
    }

    func removeCopy(of partition: PartitionID, releasedIn epoch: Epoch, _ disposal: CopyDisposal) {
        recordCall("remove", partition)
    }

    func discardSnapshot(of partition: PartitionID) { recordCall("discard", partition) }

    func propose(_ commands: [Command], for requests: [MembershipRequest]) {
        calls.append("propose \(commands.count)")
        self.requests = requests
    }

    func handOver(_ partition: PartitionID, to instance: NodeIncarnation, by command: Command) {
        recordCall("hand over", partition)
    }

    func didCommit(_ position: LogPosition, of partition: PartitionID, isOwner: Bool) {
        recordCall("committed \(position.rawValue)\(isOwner ? " as owner" : "")", partition)
    }

    func beginEpoch(_ partition: PartitionID, in epoch: Epoch, after end: LogMark, time: UInt64) {
        recordCall("lead \(epoch.rawValue) after \(end) at \(time)", partition)
    }

    func serve(_ partition: PartitionID, in epoch: Epoch) { recordCall("serve \(epoch.rawValue)", partition) }
    func endOwnership(_ partition: PartitionID, in epoch: Epoch) {
        recordCall("stand down \(epoch.rawValue)", partition)
    }

    func completeRead(_ read: UInt64, of partition: PartitionID, isConfirmed: Bool) {
        recordCall("read \(read) is \(isConfirmed ? "confirmed" : "lost")", partition)
    }
}
