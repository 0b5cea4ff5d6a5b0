import ApusBase
import ApusReplicationCore
import ApusStorage
import Logging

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
                case false?: try await keepMissingRecords(of: copy)
                case true?: break
                }
            }
        }
    }

    /// Saves only the uncertain tail of a copy if the owner provably has the copy's commits (R270).
    private func keepMissingRecords(of copy: FormerCopy) async throws {
        var shared: LogPosition?
        if let lastCommit = copy.lastCommit {
            for mark in [lastCommit] + copy.tailMarks {
                let isShared: Bool? = await replicas.ownerHasRecord(mark, of: copy.partition)
                guard isShared == true else { break }
                shared = mark.position
            }
        }
        guard let shared else {
            try replicas.store.oldCopies.setAside(copy)
            return
        }
        let warning: String? = try copy.saveTail(after: shared, in: replicas.store.oldCopies)
        if let warning { replicas.logger.warning("\(warning)") }
    }
}
