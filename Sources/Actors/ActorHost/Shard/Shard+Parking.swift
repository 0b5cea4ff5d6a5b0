import ApusIdentifiers
import MailboxCore
import PartitionStore

/// Calls of a parked actor's actions: they are kept with the partition, like those of asynchronous actions,
/// and performed when the actor has been released, or is gone.
extension Shard {
    /// A parked actor has left memory for good: what has waited for its code is performed.
    func resumeCalls(to address: ActorAddress, in log: OwnedPartition) {
        log.parkedCalls[address] = nil
        resumeCalls(of: log) { $0.target == address }
    }
}
