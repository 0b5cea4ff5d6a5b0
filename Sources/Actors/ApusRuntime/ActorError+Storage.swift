import ApusBase
import ApusProtocol
import ApusStorage

extension ActorError {
    /// The error for a transient failure to read the state store. The request had no effect, so clients,
    /// `Inbox` and `StoredCalls` retry it.
    static let storeUnavailable = ActorError(
        .nodeOverloaded, "the node cannot read its storage at the moment; try again later")

    static func partitionLost(_ partition: PartitionID) -> ActorError {
        ActorError(
            .nodeUnavailable,
            """
            the stored data of partition \(partition.rawValue) is damaged; if it does not recover within a \
            minute, stop the node and run `apus salvage`, or use `apus backup restore`
            """
        )
    }

    /// The error for a request that the host could not perform because of `cause`.
    static func hostFailure(_ cause: any Error) -> ActorError {
        (cause as? StoreError)?.isTransient == true ? .storeUnavailable : .internalError
    }
}

extension ShardRequest {
    /// Fails a request for a partition that this node does not serve.
    func reject(unservedBy store: any HostStore) {
        reply(.failure(store.lostPartitions.contains(partition) ? .partitionLost(partition) : .notOwner))
    }
}
