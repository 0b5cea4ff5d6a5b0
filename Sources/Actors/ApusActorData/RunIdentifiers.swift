import ApusBase
import ApusWorkflowCore

extension RunRecord {
    /// Returns the public `run.id`, which is stable across hibernation, failover and rewinds.
    package func identifier(of actor: ActorID) -> String {
        var writer = ByteWriter(capacity: 32)
        for number in [lineage.origin ?? actor.rawValue, startedAt, lineage.restartCount] {
            writer.varint(number)
        }
        return XXH64.hash(writer.bytes).hexadecimal(digits: 16)
    }
}

extension RunLineage {
    /// Returns a globally unique run ID, built from the cluster, the actor and the restart count.
    package func runName(of id: ActorID, at address: ActorAddress, in cluster: ClusterID) -> [UInt8] {
        var writer = ByteWriter(capacity: 96)
        writer.fixed(cluster.high)
        writer.fixed(cluster.low)
        writer.string(address.description)
        writer.varint(origin ?? id.rawValue)
        // Include the restart count, so that a restarted run gets new idempotency keys.
        if restartCount > 0 { writer.varint(restartCount) }
        return writer.bytes
    }
}
