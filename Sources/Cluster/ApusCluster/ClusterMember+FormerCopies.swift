import ApusBase
import ApusStorage

extension ClusterMember {
    /// Sets aside those state stores of this node's replaced stores (R32) that have commits that their owner
    /// lacks (R212). It waits until all their partitions are served. The remaining files may then be deleted.
    package func reviewFormerCopies(in folder: String) async throws {
        let partitionCount: Int = replicas.store.identity.ring.partitionCount
        var pending: [FormerCopy] = try FormerCopy.all(in: folder, partitionCount: partitionCount)
        while !pending.isEmpty {
            try await Task.sleep(for: .milliseconds(500))
            for copy in exchange(&pending, with: []) {
                guard let lastRecord = copy.lastRecord else {
                    try replicas.store.oldCopies.setAside(copy)
                    continue
                }
                switch await replicas.ownerHasRecord(lastRecord, of: copy.partition) {
                case nil: pending.append(copy)
                case false?: try replicas.store.oldCopies.setAside(copy)
                case true?: break
                }
            }
        }
    }
}
