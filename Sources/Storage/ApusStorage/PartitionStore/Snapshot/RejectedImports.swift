import ApusBase
import Synchronization

/// Remembers the snapshots that did not fit on the disk, so that the cluster can place them elsewhere.
final class RejectedImports: Sendable {
    /// How long a rejection counts without a new offer. The partition may have shrunk since.
    private static let lifetime: Duration = .seconds(600)

    private struct Rejection {
        var neededBytes: Int
        var expiry: ContinuousClock.Instant
    }

    private let rejections: Mutex<[PartitionID: Rejection]> = Mutex([:])

    func insert(_ partition: PartitionID, neededBytes: Int) {
        let rejection = Rejection(neededBytes: neededBytes, expiry: .now + Self.lifetime)
        rejections.withLock { $0[partition] = rejection }
    }

    func remove(_ partition: PartitionID) { rejections.withLock { $0[partition] = nil } }

    /// Returns the partitions that still need more than `availableBytes`, and forgets the others.
    func partitions(exceeding availableBytes: Int) -> [PartitionID] {
        rejections.withLock { rejections in
            rejections = rejections.filter { $1.neededBytes > availableBytes && $1.expiry > .now }
            return rejections.keys.sorted()
        }
    }
}
